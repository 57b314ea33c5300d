package treaty.jdbc;

import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Arrays;
import java.util.List;
import java.util.stream.Stream;
import treaty.Computation;

/** A call to one of a Statement's execute methods, each of which reports its row count in another way. */
record StatementCall(Statement statement, List<ReadProbe.Query> queries, Computation<Object, SQLException> code)
        implements Computation<Object, SQLException> {
    @Override
    public Object call() throws SQLException {
        return code.call();
    }

    /** Returns its texts and values, or null if they are not all known. */
    Object[] identity() {
        Object[] parts = queries.stream().flatMap(query -> Stream.<Object>of(query.sql(),
                query.parameters() == null ? new Object[0] : query.parameters().values())).toArray();
        return queries.size() > ReadProbe.STATEMENTS_MAX || Arrays.asList(parts).contains(null) ? null : parts;
    }

    /** Returns false unless the driver says so. MyBatis uses execute(), whose result is a Boolean. */
    boolean changedNoRow(Object result) {
        try {
            Object outcome = !(result instanceof Boolean hasRows) ? result
                    : hasRows ? statement.getResultSet() : statement.getUpdateCount();
            return outcome instanceof Number count && count.longValue() == 0
                    || outcome instanceof int[] counts && Arrays.stream(counts).allMatch(each -> each == 0)
                    || outcome instanceof long[] large && Arrays.stream(large).allMatch(each -> each == 0)
                    || outcome instanceof ResultSet rows && !rows.isBeforeFirst();
        } catch (SQLException unsupported) {
            return false;
        }
    }
}

package treaty.jdbc;

import java.lang.reflect.Method;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Arrays;
import java.util.List;
import java.util.stream.Stream;
import treaty.Computation;

/** A call to one of a Statement's execute methods, each of which reports its row count in another way. */
final class StatementCall implements Computation<Object, SQLException> {
    private final Statement statement;
    private final List<ReadProbe.Query> queries;
    private final Computation<Object, SQLException> code;
    /** Null unless the statement is from prepareStatement(). */
    private final Twin twin;
    private final Method method;
    private final Object[] arguments;
    private Lead lead;

    /** SQL with one parameter and one result set, which goes ahead of the statement in the same round trip. */
    record Lead(String sql, String value) { }

    StatementCall(Statement statement, List<ReadProbe.Query> queries, Computation<Object, SQLException> code, Twin twin,
            Method method, Object[] arguments) {
        this.statement = statement;
        this.queries = queries;
        this.code = code;
        this.twin = twin;
        this.method = method;
        this.arguments = arguments;
    }

    Statement statement() {
        return statement;
    }

    List<ReadProbe.Query> queries() {
        return queries;
    }

    /** Returns the statement that has the results. */
    Statement executed() {
        return twin != null ? twin.current() : statement;
    }

    @Override
    public Object call() throws SQLException {
        if (lead != null) {
            return callAs(queries.getFirst().sql());
        } else if (twin != null) {
            twin.yieldToOriginal();
        }
        return code.call();
    }

    /** Returns whether callAs() works, for a text that returns rows or a count. The driver fails a wrong method late. */
    boolean canReplace(boolean hasRows) throws SQLException {
        String name = method.getName();
        boolean fits = name.equals("execute") || (name.endsWith("Update") ? !hasRows || returnsKeys(twin, arguments)
                : name.equals("executeQuery") && hasRows);
        return fits && (twin != null ? twin.isPossible() && arguments == null
                : !(statement instanceof PreparedStatement) && !statement.isCloseOnCompletion()
                        && statement.getResultSetConcurrency() == ResultSet.CONCUR_READ_ONLY);
    }

    private static boolean returnsKeys(Twin twin, Object[] arguments) {
        return twin != null ? twin.returnsKeys()
                : arguments.length == 2 && !Integer.valueOf(Statement.NO_GENERATED_KEYS).equals(arguments[1]);
    }

    /** The driver takes the keys from the first result, and would fetch only a part of the lead's. */
    boolean canFollowLead() throws SQLException {
        return twin != null && twin.isPossible() && method.getDeclaringClass() == PreparedStatement.class && !twin.returnsKeys()
                && statement.getFetchSize() == 0 && queries.getFirst().parameters().signature() != null;
    }

    /** Sends the lead with the next execution, or with null withdraws it. */
    void follow(Lead next) {
        lead = next;
    }

    /** Makes the call with another text, which has the same parameters. They must have a signature. */
    Object callAs(String sql) throws SQLException {
        if (twin == null) {
            Object[] replaced = arguments.clone();
            replaced[0] = sql;
            return Forwarder.forward(statement, method, replaced);
        }
        Lead first = lead;
        lead = null;
        PreparedStatement other = twin.prepare(first == null ? sql : first.sql() + "; " + sql);
        if (!queries.getFirst().parameters().applyTo(other, first == null ? 0 : 1)) {
            throw new SQLException("a parameter's value has changed since it was set", "22023");
        } else if (first == null) {
            return Forwarder.forward(other, method, null);
        }
        other.setString(1, first.value());
        other.execute();
        Session.firstValue(other);
        boolean hasRows = other.getMoreResults();
        String name = method.getName();
        if (name.equals("execute")) {
            return hasRows;
        } else if (hasRows != name.equals("executeQuery")) {
            throw new SQLException(hasRows ? "A result was returned when none was expected."
                    : "No results were returned by the query.", hasRows ? "0100E" : "02000");
        }
        return hasRows ? other.getResultSet()
                : name.equals("executeUpdate") ? (Object) other.getUpdateCount() : (Object) other.getLargeUpdateCount();
    }

    /** Returns its texts and values, or null if they are not all known. */
    Object[] identity() {
        Object[] parts = queries.stream().flatMap(query -> Stream.<Object>of(query.sql(),
                query.parameters() == null ? new Object[0] : query.parameters().values())).toArray();
        return queries.size() > ReadProbe.STATEMENTS_MAX || Arrays.asList(parts).contains(null) ? null : parts;
    }

    /** Returns false unless the driver says so. */
    boolean changedNoRow(Object result) {
        try {
            return isEmpty(result);
        } catch (SQLException unsupported) {
            return false;
        }
    }

    /** Returns whether the call has neither changed nor returned a row. MyBatis uses execute(), whose result is a Boolean. */
    boolean isEmpty(Object result) throws SQLException {
        Object outcome = !(result instanceof Boolean hasRows) ? result
                : hasRows ? executed().getResultSet() : executed().getUpdateCount();
        return outcome instanceof Number count && count.longValue() == 0
                || outcome instanceof int[] counts && Arrays.stream(counts).allMatch(each -> each == 0)
                || outcome instanceof long[] large && Arrays.stream(large).allMatch(each -> each == 0)
                || outcome instanceof ResultSet rows && !rows.isBeforeFirst();
    }
}

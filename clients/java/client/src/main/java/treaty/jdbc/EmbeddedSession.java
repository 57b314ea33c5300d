package treaty.jdbc;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.Set;
import treaty.Computation;
import treaty.internal.Context;

/** A session on a test's in-memory database. Nothing could undo a write there, so it works only outside. */
final class EmbeddedSession extends Session {
    static final Set<String> PRODUCTS = Set.of("H2", "HSQL Database Engine", "Apache Derby");

    private final String product;

    EmbeddedSession(Hook hook, Connection connection, String product) {
        super(hook, connection, null);
        this.product = product;
    }

    @Override
    Object execute(Context context, SqlText text, boolean repeatable, Computation<Object, SQLException> call)
            throws SQLException {
        if (context.scope().xid() != null && text.statesWrite()) {
            throw new SQLException("refused: " + context.scope().xid() + " could not undo a write on " + product
                    + ", which Treaty does not support; test on PostgreSQL or MySQL under treaty dev, or set"
                    + " treaty.data-sources= (empty) to write without undo", "0A000");
        }
        return call.call();
    }

    @Override
    boolean mayHideWrite(SqlText text) {
        return false;
    }

    @Override
    Object expose(Object driverObject, Class<?> type) {
        return driverObject;
    }

    @Override
    void abandon(SQLException why) { }
}

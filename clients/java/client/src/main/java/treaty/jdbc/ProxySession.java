package treaty.jdbc;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import treaty.Computation;
import treaty.internal.Context;
import treaty.internal.Scope;
import treaty.jdbc.SqlText.Kind;

/**
 * A checkout of a connection to treaty-proxy. It sends the xid first, and again whenever it changes.
 * It cannot use treaty_xid_once, because one JDBC call may send any number of statements.
 */
final class ProxySession extends Session {
    private static final int MYSQL_DEADLOCK = 1213;

    /** The last SET that succeeded. */
    private String announced;
    /** On MySQL, a BEGIN statement has opened a transaction. */
    private boolean begun;
    /** MySQL has rolled the transaction back. */
    private boolean deadlocked;

    ProxySession(Hook hook, Connection connection, Postgres postgres) {
        super(hook, connection, postgres);
    }

    void announce(Scope scope) throws SQLException {
        String set = "SET treaty_xid = " + (scope.xid() != null ? "'" + scope.xid() + (scope.queues() ? "' /* queue */" : "'")
                : scope == Scope.UNBOUND ? "'' /* unbound */" : "''");
        if (!set.equals(announced)) {
            announced = null;
            send(set);
            announced = set;
        }
    }

    @Override
    Object execute(Context context, SqlText text, boolean repeatable, Computation<Object, SQLException> call)
            throws SQLException {
        Scope scope = context.scope();
        if (!text.ends() && text.kind() != Kind.ROLLBACK_TO) {
            announce(scope);
        }
        boolean aborted = deadlocked || postgres != null && postgres.isAborted();
        local = open == null ? context : local;
        SQLException failure = null;
        try {
            Object result = call.call();
            begun = text.kind() == Kind.BEGIN || text.ends() && text.chains() || begun && !text.ends();
            if (open == null && scope.xid() != null && text.writes() && mayHaveChanged(result) && inTransaction()) {
                open = scope.tryStart(STILL_OPEN); // null only if the block has rolled back meanwhile
            }
            if (open != null && text.kind() == Kind.COMMIT && aborted) {
                local.scope().lose(STORED_NOTHING, null);
            }
            return result;
        } catch (SQLException e) {
            failure = e;
            begun &= !text.ends();
            deadlocked |= open != null && e.getErrorCode() == MYSQL_DEADLOCK;
            throw e;
        } finally {
            if (text.kind() == Kind.ROLLBACK && failure == null) {
                abandon(new SQLException("a local transaction was rolled back"));
            } else if (text.ends() || connection.isClosed() || !inTransaction()) {
                abandon(failure);
            }
        }
    }

    private boolean inTransaction() throws SQLException {
        return postgres != null ? !postgres.isIdle() : begun || !connection.getAutoCommit();
    }

    @Override
    boolean mayHideWrite(SqlText text) {
        return text.calls();
    }

    @Override
    void expose() throws SQLException {
        announce(contextOf(new SqlText(List.of(), false, false)).scope());
    }

    @Override
    void abandon(SQLException why) {
        if (open != null) {
            open.finish(why);
        }
        open = null;
        local = null;
        deadlocked = false;
    }
}

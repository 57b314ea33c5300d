package treaty.jdbc;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.regex.Pattern;
import treaty.Computation;
import treaty.internal.Context;
import treaty.internal.Scope;
import treaty.jdbc.SqlText.Kind;

/**
 * A checkout of a connection to treaty-proxy. It sends the xid first, and again whenever it changes.
 * It cannot use treaty_xid_once, because one JDBC call may send any number of statements.
 *
 * <p>It also serves a read-only MySQL server without a proxy, for statements outside global transactions.
 */
final class ProxySession extends Session {
    private static final int MYSQL_DEADLOCK = 1213;
    /** The classes of SQLSTATE after which a statement or COMMIT has certainly stored nothing. */
    private static final Pattern REJECTED = Pattern.compile("(?!40003)(0A|2[1235]|4[0245]|P0)...");
    /** MySQL gives a violated CHECK the general SQLSTATE. */
    private static final int MYSQL_CHECK_VIOLATED = 3819;

    private static final int MYSQL_UNKNOWN_VARIABLE = 1193;
    /** Fails with the error below unless the server is read-only. A promotion leaves connections open. */
    private static final String REQUIRE_READ_ONLY = "SET @treaty_replica = IF(@@global.innodb_read_only"
            + " OR CAST(@@global.read_only AS CHAR) NOT IN ('0', 'OFF'), 1, (SELECT 1 UNION ALL SELECT 2))";
    private static final int MYSQL_SEVERAL_ROWS = 1242;

    /** MySQL itself has answered the SET. */
    private SQLException noProxy;
    /** The last SET that succeeded. */
    private String announced;
    /** On MySQL, a BEGIN statement has opened a transaction. */
    private boolean begun;
    /** MySQL has rolled the transaction back. */
    private boolean deadlocked;
    /** An execution may have changed a row in the local transaction. */
    private boolean changed;

    ProxySession(Hook hook, Connection connection, Postgres postgres) {
        super(hook, connection, postgres);
    }

    void announce(Scope scope) throws SQLException {
        String enclosing = hook.outsideOf();
        String set = "SET treaty_xid = " + (scope.xid() != null ? "'" + scope.xid() + (scope.queues() ? "' /* queue */" : "'")
                : scope == Scope.UNBOUND ? "'' /* unbound */"
                : enclosing != null ? "'' /* outside " + enclosing + " */" : "''");
        if (set.equals(announced)) {
            return;
        }
        announced = null;
        if (noProxy == null) {
            try {
                send(set);
                announced = set;
                return;
            } catch (SQLException e) {
                if (postgres != null || e.getErrorCode() != MYSQL_UNKNOWN_VARIABLE) {
                    throw e;
                }
                noProxy = e;
            }
        }
        try {
            send(REQUIRE_READ_ONLY);
        } catch (SQLException e) {
            throw e.getErrorCode() != MYSQL_SEVERAL_ROWS ? e : new SQLException("this MySQL server is writable, and has no"
                    + " proxy; connect through treaty-proxy, or set read_only if it is a replica", noProxy.getSQLState(),
                    MYSQL_UNKNOWN_VARIABLE, noProxy);
        }
        if (scope.xid() != null) {
            throw new SQLException("refused: a statement of " + scope.xid() + " must wait for undecided rows, which a"
                    + " read-only server cannot do; read on the primary", "0A000");
        }
        announced = set;
    }

    boolean lacksProxy() {
        return noProxy != null;
    }

    @Override
    Object execute(Context context, SqlText text, boolean repeatable, Computation<Object, SQLException> call)
            throws SQLException {
        Scope scope = context.scope();
        if (!text.ends() && text.kind() != Kind.ROLLBACK_TO) {
            announce(scope);
        }
        boolean counts = scope.xid() != null && scope.receipts().isAsked() && text.statesWrite();
        boolean changedBefore = changed;
        if (counts) {
            beginEffect(context);
            changed = true;
        }
        if (changed && (text.kind() == Kind.ESCAPE || text.kind() == Kind.BEGIN)) {
            endEffect(true); // it may commit unseen
        }
        boolean aborted = deadlocked || postgres != null && postgres.isAborted();
        local = open == null ? context : local;
        SQLException failure = null;
        try {
            Object result = call.call();
            if (counts && text.isPlainWrite() && call instanceof StatementCall own && own.changedNoRow(result)) {
                changed = changedBefore;
            }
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
            if (REJECTED.matcher(String.valueOf(e.getSQLState())).matches() || e.getErrorCode() == MYSQL_CHECK_VIOLATED) {
                // A batch, which is not repeatable, can fail halfway.
                changed = text.isPlainWrite() && repeatable ? changedBefore : changed && text.kind() != Kind.COMMIT;
            }
            begun &= !text.ends();
            deadlocked |= open != null && e.getErrorCode() == MYSQL_DEADLOCK;
            throw e;
        } finally {
            if (text.kind() == Kind.ROLLBACK && failure == null) {
                changed = false;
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
    Object expose(Object driverObject, Class<?> type) throws SQLException {
        announce(contextOf(new SqlText(List.of(), false, false)).scope());
        return driverObject;
    }

    @Override
    void abandon(SQLException why) {
        endEffect(changed);
        changed = false;
        if (open != null) {
            open.finish(why);
        }
        open = null;
        local = null;
        deadlocked = false;
    }
}

package treaty.jdbc;

import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.regex.Pattern;
import treaty.Computation;
import treaty.Treaty;
import treaty.internal.TestMode;

/**
 * One checkout of a connection. It shows its session each JDBC call that runs a statement or ends a transaction.
 *
 * <p>The xid is taken where a statement runs, not at the checkout: open-in-view keeps a connection across blocks.
 */
final class HookedConnection extends Forwarder {
    private static final Set<String> ROW_WRITES = Set.of("insertRow", "updateRow", "deleteRow");
    private static final Set<String> FETCHES = Set.of("next", "isLast");
    /** Any other statement may change the session, as {@code SELECT set_tenant(?)} does. */
    private static final Pattern ROW_ACCESS = Pattern.compile(
            "(?is)\\s*(?>/\\*.*?\\*/\\s*)?(?:insert|update|delete|merge|with|set\\s+local|select\\b.*?\\b(?:from|nextval))\\b");
    /** The barrier's setting ends with its transaction. */
    private static final Pattern SESSION_FUNCTION = Pattern.compile(
            "(?i)set_config(?!\\('synchronous_commit', 'on', true\\))|advisory_lock|get_lock");

    private final Hook hook;
    private final Connection inner;
    private final TestModeSession testSession = new TestModeSession();
    private Connection self;
    private Session session;
    private boolean hookedBelow;
    private boolean pinned;

    private HookedConnection(Hook hook, Connection inner) {
        super(inner);
        this.hook = hook;
        this.inner = inner;
    }

    static Connection wrap(Hook hook, Connection inner) {
        var handler = new HookedConnection(hook, inner);
        if (TestMode.isOn()) {
            handler.beginUnlessAutoCommit();
        }
        handler.self = proxy(handler, Connection.class);
        return handler.self;
    }

    /** A pool may have turned autocommit off, so that a local transaction begins with the checkout. */
    private void beginUnlessAutoCommit() {
        try {
            if (!inner.getAutoCommit()) {
                testSession.begin();
            }
        } catch (SQLException broken) { // the application's first call reports it
        }
    }

    Connection inner() {
        return inner;
    }

    boolean isPinned() {
        return pinned;
    }

    private static boolean mayChangeSession(String sql) {
        return !ROW_ACCESS.matcher(sql).lookingAt() || SESSION_FUNCTION.matcher(sql).find();
    }

    @Override
    Object call(Object proxy, Method method, Object[] arguments) throws SQLException {
        Computation<Object, SQLException> original = () -> forward(method, arguments);
        switch (method.getName()) {
            case "createStatement", "prepareStatement", "prepareCall":
                String sql = method.getName().startsWith("prepare") ? (String) arguments[0] : null;
                var statement = (Statement) original.call();
                Twin twin = method.getName().equals("prepareStatement") ? new Twin(inner, statement, method, arguments) : null;
                return proxy(new HookedStatement(statement, sql, twin), method.getReturnType());
            case "getMetaData":
                return proxy(new Child(original.call()), DatabaseMetaData.class);
            case "commit":
                return end("COMMIT", original);
            case "rollback":
                return end(arguments == null ? "ROLLBACK" : "ROLLBACK TO " + nameOf(arguments[0]), original);
            case "releaseSavepoint":
                return session instanceof DirectSession direct
                        ? direct.release(Savepoints.nameOf((Savepoint) arguments[0]), original) : original.call();
            case "setSavepoint":
                boolean isUnusual = arguments != null && Savepoints.nameIn("SAVEPOINT \"" + arguments[0] + '"') == null;
                return inner.getAutoCommit() ? original.call()
                        : run(List.of(isUnusual ? "SAVEPOINT ?" : "SAVEPOINT savepoint"), false, original);
            case "setAutoCommit":
                if ((Boolean) arguments[0] && session != null && session.isBusy() && !inner.getAutoCommit()) {
                    self.commit(); // the driver would commit past the hook
                }
                if ((Boolean) arguments[0]) {
                    testSession.end(null);
                } else if (TestMode.isOn() && inner.getAutoCommit()) {
                    testSession.begin();
                }
                return original.call();
            case "setSchema", "setCatalog":
                pinned |= Treaty.xid() == null;
                return original.call();
            case "close", "abort":
                try {
                    if (session != null) {
                        session.close(method.getName().equals("close"));
                    }
                } finally {
                    session = null;
                    testSession.end(TestMode.isOn() ? new SQLException("a connection was closed in a local transaction") : null);
                    original.call();
                }
                return null;
            case "unwrap":
                // The driver's own objects can write past the hook, as pgJDBC's CopyManager does.
                Object driverObject = original.call();
                return hasSession() ? session.expose(driverObject, (Class<?>) arguments[0]) : driverObject;
            default:
                return original.call();
        }
    }

    private String nameOf(Object savepoint) {
        String name = session instanceof DirectSession ? Savepoints.nameOf((Savepoint) savepoint) : null;
        return name == null ? "?" : name;
    }

    private Object end(String sql, Computation<Object, SQLException> call) throws SQLException {
        return session == null && !TestMode.isOn() || inner.getAutoCommit() ? call.call() : run(List.of(sql), false, call);
    }

    private Object run(List<String> sql, boolean repeatable, Computation<Object, SQLException> call)
            throws SQLException {
        if (hasSession()) {
            return session.run(sql, repeatable, call);
        } else if (!TestMode.isOn()) {
            return call.call();
        }
        var text = new SqlText(sql, true, false);
        Object result;
        try {
            result = call.call();
        } catch (SQLException e) {
            if (text.ends()) {
                testSession.end(e);
            }
            throw e;
        }
        testSession.note(text, inner.getAutoCommit(), result);
        return result;
    }

    /** Starts late, so that a lazy DataSource below has no reason to connect early. */
    private boolean hasSession() throws SQLException {
        if (session == null && !hookedBelow && !TestMode.isOn()) {
            hookedBelow = inner.isWrapperFor(Hook.Hooked.class);
            session = hookedBelow ? null : Session.open(hook, inner);
        }
        return session != null && !TestMode.isOn();
    }

    /** An object that must not lead back to the connection below the hook. */
    private class Child extends Forwarder {
        Child(Object target) {
            super(target);
        }

        @Override
        Object call(Object proxy, Method method, Object[] arguments) throws SQLException {
            Object result = forward(method, arguments);
            return result instanceof Connection ? self : result;
        }
    }

    private final class HookedStatement extends Child {
        private final Statement statement;
        private final String prepared;
        /** Null unless it is from prepareStatement(). */
        private final Twin twin;
        private final List<String> batch = new ArrayList<>();
        private final Parameters parameters = new Parameters();
        /** The batch's statements, up to one more than a probe explains. */
        private final List<ReadProbe.Query> batchQueries = new ArrayList<>();
        /** The wait that each further fetch of the last execution needs, or null. */
        private Computation<Object, SQLException> lockWait;
        private Session.ErrorWait errorWait;
        private int firstFetchSize;
        private final Map<ResultSet, ResultSet> hookedRows = new IdentityHashMap<>();

        HookedStatement(Statement statement, String prepared, Twin twin) {
            super(statement);
            this.twin = twin;
            this.statement = statement;
            this.prepared = prepared;
        }

        @Override
        Object call(Object proxy, Method method, Object[] arguments) throws SQLException {
            String name = method.getName();
            Object result;
            if (name.equals("executeBatch") || name.equals("executeLargeBatch")) {
                result = execute(List.copyOf(batch), false, new StatementCall(statement, List.copyOf(batchQueries), () -> {
                    batch.clear();
                    batchQueries.clear();
                    return forward(method, arguments);
                }, twin, method, arguments));
            } else if (name.startsWith("execute")) {
                // The error of a further fetch needs these values, and the application may have set others by then.
                Parameters values = statement.getFetchSize() > 0 ? parameters.copy() : parameters;
                result = execute(List.of(textOf(arguments)), true, new StatementCall(statement,
                        List.of(queryOf(arguments, values)), () -> forward(method, arguments), twin, method, arguments));
            } else {
                result = twin == null || name.equals("getConnection") ? super.call(proxy, method, arguments)
                        : twin.forward(method, arguments);
                parameters.note(method, arguments);
            }
            if (name.equals("addBatch") && batchQueries.size() <= ReadProbe.STATEMENTS_MAX) {
                batchQueries.add(queryOf(arguments, parameters.copy()));
            }
            if (name.equals("addBatch") && (arguments != null || batch.isEmpty())) {
                batch.add(textOf(arguments));
            } else if (name.equals("clearBatch")) {
                batch.clear();
                batchQueries.clear();
            } else if (result instanceof ResultSet rows
                    && (lockWait != null || statement.getResultSetConcurrency() == ResultSet.CONCUR_UPDATABLE)) {
                return hookedRows.computeIfAbsent(rows,
                        own -> proxy(new HookedRows(own, proxy, lockWait, errorWait, firstFetchSize), ResultSet.class));
            }
            return result;
        }

        private Object execute(List<String> sql, boolean repeatable, StatementCall call) throws SQLException {
            lockWait = null;
            hookedRows.clear();
            pinned = pinned || Treaty.xid() == null && sql.stream().anyMatch(HookedConnection::mayChangeSession);
            Object result;
            try {
                result = run(sql, repeatable, call);
            } catch (SQLException e) {
                if (session != null && session.waitFailed) {
                    discardResults(call.executed(), e);
                }
                throw e;
            }
            // In all other cases pgJDBC has read every row.
            if (session != null && session.lockWait != null && statement.getFetchSize() > 0 && !inner.getAutoCommit()
                    && statement.getResultSetType() == ResultSet.TYPE_FORWARD_ONLY) {
                lockWait = session.lockWait;
                errorWait = session.fetchErrorWait;
                firstFetchSize = statement.getFetchSize();
            }
            return result;
        }

        private static void discardResults(Statement statement, SQLException failure) {
            try {
                statement.getGeneratedKeys().close();
                boolean hasMore = true;
                while (hasMore) {
                    hasMore = statement.getMoreResults(Statement.CLOSE_ALL_RESULTS)
                            || statement.getLargeUpdateCount() != -1;
                }
            } catch (SQLException e) {
                failure.addSuppressed(e);
            }
        }

        private ReadProbe.Query queryOf(Object[] arguments, Parameters values) {
            return new ReadProbe.Query(textOf(arguments), arguments == null ? values : null);
        }

        private String textOf(Object[] arguments) {
            return String.valueOf(arguments == null ? prepared : arguments[0]);
        }
    }

    /** Rows that can be updated, or that are fetched in batches and can meet a conflict. */
    private final class HookedRows extends Forwarder {
        private final ResultSet rows;
        private final Object statement;
        private final Computation<Object, SQLException> lockWait;
        private final Session.ErrorWait errorWait;
        /** The rows ahead for which the wait has succeeded. */
        private long rowsLeft;

        HookedRows(ResultSet rows, Object statement, Computation<Object, SQLException> lockWait,
                Session.ErrorWait errorWait, int fetchSize) {
            super(rows);
            this.rows = rows;
            this.statement = statement;
            this.lockWait = lockWait;
            this.errorWait = errorWait;
            rowsLeft = lockWait == null ? 0 : rowsOfFetch(fetchSize);
        }

        /** A lower bound, unless the result ends earlier. */
        private long rowsOfFetch(int fetchSize) {
            return session == null || session.postgres.adaptsFetchSize() ? 1
                    : fetchSize == 0 ? Long.MAX_VALUE : fetchSize;
        }

        private boolean next() throws SQLException {
            if (!rows.next()) {
                return false;
            } else if (rowsLeft == 0 && session != null && !session.postgres.isIdle()) {
                try {
                    lockWait.call();
                } catch (SQLException e) {
                    rows.close();
                    throw e;
                }
                rowsLeft = rowsOfFetch(rows.getFetchSize());
            }
            rowsLeft--;
            return true;
        }

        @Override
        Object call(Object proxy, Method method, Object[] arguments) throws SQLException {
            if (ROW_WRITES.contains(method.getName())) {
                return run(List.of("UPDATE"), false, () -> forward(method, arguments));
            } else if (lockWait != null && FETCHES.contains(method.getName())) {
                try {
                    return method.getName().equals("next") ? next() : forward(method, arguments);
                } catch (SQLException e) {
                    throw session != null ? session.fetchFailed(e, errorWait) : e;
                }
            }
            return method.getName().equals("getStatement") ? statement : forward(method, arguments);
        }
    }
}

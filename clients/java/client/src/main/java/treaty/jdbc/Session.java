package treaty.jdbc;

import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.function.Supplier;
import treaty.Computation;
import treaty.ConflictException;
import treaty.RejectedException;
import treaty.Treaty;
import treaty.TreatyException;
import treaty.UnavailableException;
import treaty.internal.ConflictRows;
import treaty.internal.Context;
import treaty.internal.Coordinator;
import treaty.internal.Escapes;
import treaty.internal.OutsideWrites;
import treaty.internal.Receipts;
import treaty.internal.Scope;

/** Ties the statements of one checkout to their global transactions. A subclass knows how, for its kind of server. */
abstract class Session {
    static final String STILL_OPEN = "a local transaction that has written is still open";
    static final String STORED_NOTHING = "a local COMMIT stored nothing, because an SQL error before it was ignored";
    /** Of a refused write, and of a failed registration. */
    private static final List<String> REFUSAL_STATES = List.of("0A000", "25000", "58000");

    final Hook hook;
    final Connection connection;
    /** Null on MySQL and MariaDB. */
    final Postgres postgres;
    /** Of the local transaction, or null between two. */
    Context local;
    /** The local transaction, once it has written in a global one. */
    Scope.Work open;
    /** If the last call was a locking statement that ran: the wait for the holders of the locked rows. Else null. */
    Computation<Object, SQLException> lockWait;
    /** If the last call's errors wait: the same for the error of a further fetch. Else null. */
    ErrorWait fetchErrorWait;
    /** The last call has run, but a wait after it has failed, so the application must not get its results. */
    boolean waitFailed;
    /** Of the execution that counts the local transaction as an effect, or null. */
    private Receipts effectOf;

    /** Waits for the undecided changes that may have caused an error, and throws unless that error stands. */
    interface ErrorWait {
        void await(SQLException error) throws SQLException;
    }

    Session(Hook hook, Connection connection, Postgres postgres) {
        this.hook = hook;
        this.connection = connection;
        this.postgres = postgres;
    }

    /** Finds out what the connection leads to. No statement of the application has run on it yet. */
    static Session open(Hook hook, Connection connection) throws SQLException {
        DatabaseMetaData server = connection.getMetaData();
        String product = server.getDatabaseProductName();
        if (EmbeddedSession.PRODUCTS.contains(product)) {
            return new EmbeddedSession(hook, connection, product);
        }
        Postgres postgres;
        try {
            postgres = product.equals("PostgreSQL") ? new Postgres(connection) : null;
        } catch (SQLException e) {
            if (connection.isClosed()) {
                throw e;
            }
            throw new SQLException("Treaty cannot reach pgJDBC's connection through this DataSource. For a layer such as"
                    + " ShardingSphere-JDBC, hook each pool below it with treaty.hook(pool), and leave the layer out of"
                    + " treaty.data-sources: " + e.getMessage(), "0A000", e);
        } catch (LinkageError e) {
            throw new SQLException("Treaty does not support " + server.getDriverName() + " " + server.getDriverVersion()
                    + " (" + e + "); upgrade Treaty, or use an earlier pgJDBC", "0A000", e);
        }
        if (hook.direct().contains(server.getURL())) {
            return new DirectSession(hook, connection, postgres, server.getURL());
        }
        var proxy = new ProxySession(hook, connection, postgres);
        try {
            proxy.announce(hook.context().scope());
            return proxy;
        } catch (SQLException e) {
            if (proxy.lacksProxy()) {
                throw e;
            } else if (e.getSQLState() != null && e.getSQLState().startsWith("08")) { // connection_exception
                throw new SQLException("the connection failed during SET treaty_xid: " + e.getMessage(),
                        e.getSQLState(), e.getErrorCode(), e);
            } else if (postgres == null || !"42704".equals(e.getSQLState())) { // undefined_object
                throw new SQLException("SET treaty_xid failed; a hooked DataSource must lead to treaty-proxy, or to"
                        + " PostgreSQL with capture: " + e.getMessage(),
                        e.getSQLState(), e.getErrorCode(), e);
            }
            proxy.rollBack();
            try {
                DirectSession.requireCapture(proxy, e);
                hook.direct().add(server.getURL());
            } finally {
                proxy.rollBack();
            }
        }
        return new DirectSession(hook, connection, postgres, server.getURL());
    }

    /** Runs a call of the application. It may be `repeatable` after a conflict. */
    final Object run(List<String> sql, boolean repeatable, Computation<Object, SQLException> call) throws SQLException {
        var text = new SqlText(sql, postgres != null, postgres == null || postgres.backslashesEscape());
        Context context = contextOf(text);
        Scope scope = context.scope();
        Scope.Work inFlight = null;
        lockWait = null;
        fetchErrorWait = null;
        waitFailed = false;
        if (scope == Scope.UNBOUND && text.statesWrite()) {
            throw refuseUnbound();
        } else if (scope.xid() != null && text.writes()) {
            inFlight = start(scope, "a write is still in flight");
        } else if (scope.xid() != null && mayHideWrite(text)) { // after the block's end it may still read
            inFlight = scope.tryStart("a statement that may write is still in flight");
        } else if (text.writes()) {
            OutsideWrites.add();
        }
        if (scope.xid() != null && text.statesWrite()) {
            scope.receipts().noteAttempt();
        }
        Context allowed = scope.xid() == null ? restrict(context, text) : context;
        Supplier<Object[]> identity = () -> call instanceof StatementCall own && !text.ends() ? own.identity() : null;
        Runnable finishRepeat = scope.startRepeat(text.writes(), identity);
        try {
            return Context.asWork(inFlight, () -> {
                Object result = execute(allowed, text, repeatable, call);
                finishRepeat.run();
                return result;
            });
        } catch (SQLException thrown) {
            SQLException e = explain(context, thrown);
            if (ConflictRows.isNowaitError(e) || text.nowait() && Treaty.isConflict(e)) {
                throw e; // the statement has asked for it, so its code may catch it
            }
            scope.note(e);
            if (failsAttempt(context, e)) {
                scope.noteStatementConflict(identity.get(), e);
            } else if (scope.xid() != null && !scope.isBlock() && REFUSAL_STATES.contains(String.valueOf(e.getSQLState()))) {
                scope.drop(identity.get(), e);
            } else if (allowed != context && REFUSAL_STATES.contains(String.valueOf(e.getSQLState()))) {
                checkWrite(context, "a statement that may write", e);
            }
            throw e;
        }
    }

    /** Returns the error that the application gets for the driver's. */
    SQLException explain(Context context, SQLException error) {
        return error;
    }

    private static boolean failsAttempt(Context context, SQLException error) {
        return (context.scope().xid() != null || context.scope().barrierGid() != null) && Treaty.isConflict(error);
    }

    /**
     * Records the failure of a further fetch or of a COPY's data, and returns the application's error. A repeat of the statement may not
     * fetch as far, so none overcomes it.
     */
    final SQLException fetchFailed(SQLException thrown, ErrorWait wait) {
        Context context = local != null && local.scope() != Scope.UNBOUND ? local : hook.context();
        SQLException error = thrown;
        try {
            if (wait != null) {
                wait.await(thrown);
            }
        } catch (SQLException replacement) {
            error = replacement;
        }
        error = explain(context, error);
        if (ConflictRows.isNowaitError(error)) {
            return error;
        }
        context.scope().note(error);
        if (failsAttempt(context, error)) {
            context.scope().noteStatementConflict(null, error);
        }
        return error;
    }

    /** Code that must not write here counts as unbound, so that the server also refuses a write in a function. */
    private Context restrict(Context context, SqlText text) throws SQLException {
        Scope scope = context.scope();
        if (scope.claimsSession(this) || scope.isBehindBarrier() && isIdGenerator()) {
            return context;
        } else if (text.statesWrite()) {
            checkWrite(context, "a write", null);
        } else if (text.mayRead()) {
            try {
                Escapes.checkRead(scope);
            } catch (RejectedException e) {
                throw new SQLException(e.getMessage(), "0A000");
            }
        }
        return Escapes.refusesWrites(scope) ? new Context(Scope.UNBOUND, context.coordinator(), null) : context;
    }

    /** Hibernate advances a counter table, MySQL's stand-in for a sequence, on a connection of its own. */
    private static boolean isIdGenerator() {
        return StackWalker.getInstance().walk(
                frames -> frames.anyMatch(frame -> frame.getClassName().startsWith("org.hibernate.id.enhanced.")));
    }

    private static void checkWrite(Context context, String work, SQLException cause) throws SQLException {
        try {
            Escapes.checkWrite(context.scope(), work);
        } catch (RejectedException e) {
            throw new SQLException(e.getMessage(), "0A000", cause);
        }
    }

    /** Opens an execution's key before the local transaction can commit. */
    final void beginEffect(Context context) throws SQLException {
        Receipts receipts = context.scope().receipts();
        if (effectOf != receipts && receipts.isAsked() && context.scope().xid() != null) {
            request(() -> receipts.addEffect(hook.coordinator(context)));
            effectOf = receipts;
        }
    }

    final void endEffect(boolean mayHaveCommitted) {
        if (effectOf != null && !mayHaveCommitted) {
            effectOf.removeEffect();
        }
        effectOf = null;
    }

    /** JDBC's callers expect an SQLException. Its states are the proxy's. */
    static void request(Runnable toCoordinator) throws SQLException {
        try {
            toCoordinator.run();
        } catch (TreatyException e) {
            throw new SQLException(e.getMessage(),
                    e instanceof ConflictException ? "40001" : e instanceof UnavailableException ? "58000" : "25000", e);
        }
    }

    abstract Object execute(Context context, SqlText text, boolean repeatable, Computation<Object, SQLException> call)
            throws SQLException;

    abstract boolean mayHideWrite(SqlText text);

    /** Prepares for statements that the application runs on the driver's own object, and returns what it gets as that `type`. */
    abstract Object expose(Object driverObject, Class<?> type) throws SQLException;

    /** Records that the local transaction is over, and that the application may not know. */
    abstract void abandon(SQLException why);

    final boolean isBusy() {
        return local != null;
    }

    /** In a local transaction of a global one, a thread without an xid continues that transaction. */
    final Context contextOf(SqlText text) {
        Context thread = hook.context();
        if (local == null) {
            return thread;
        }
        Scope scope = local.scope();
        if (text.ends() || thread.scope() == scope && thread.coordinator() == null) {
            return local;
        }
        boolean continues = scope.xid() != null && (open != null || !scope.hasEnded());
        return thread.scope().xid() == null && continues ? local : thread;
    }

    /** Ends the checkout. A pool would not roll back a transaction that a BEGIN statement has opened. */
    final void close(boolean usable) throws SQLException {
        try {
            if (usable && isBusy() && !connection.isClosed()) {
                rollBack();
            }
        } finally {
            abandon(new SQLException("a connection was closed during a local transaction"));
        }
    }

    /** The refusal is logged too, because nobody may be waiting for the task. */
    private static SQLException refuseUnbound() {
        String text = "refused: the thread " + Thread.currentThread().getName() + " writes, but is neither in a global"
                + " transaction nor deliberately outside; pass the transaction on with Treaty.wrapExecutor, or use"
                + " @Outside or Treaty.outside. In Spring, list a library's own thread in treaty.outside-threads"
                + " (avoid treaty.outside=true, which also admits writes that have lost their xid)";
        Coordinator.LOG.log(Level.WARNING, text);
        return new SQLException(text, "0A000");
    }

    static Scope.Work start(Scope scope, String state) throws SQLException {
        Scope.Work work = scope.tryStart(state);
        if (work == null) {
            throw new SQLException("refused: " + scope.endedText(), "25000");
        }
        return work;
    }

    /** Returns false if the driver has counted no row. */
    static boolean mayHaveChanged(Object result) {
        return !(result instanceof Number count) || count.longValue() != 0;
    }

    /** A plain Statement leaves nothing prepared, so it also works through PgBouncer. */
    final void send(String sql) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            statement.execute(sql);
        }
    }

    /** Returns a single value. */
    final String query(String sql) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            statement.execute(sql);
            return firstValue(statement);
        }
    }

    /** Skips the results of a BEGIN and of each SET before the query. */
    static String firstValue(Statement executed) throws SQLException {
        while (executed.getUpdateCount() != -1) {
            executed.getMoreResults();
        }
        try (ResultSet rows = executed.getResultSet()) {
            rows.next();
            return rows.getString(1);
        }
    }

    final void rollBack() throws SQLException {
        if (!connection.getAutoCommit()) {
            connection.rollback();
        } else if (postgres == null || !postgres.isIdle()) {
            send("ROLLBACK");
        }
    }
}

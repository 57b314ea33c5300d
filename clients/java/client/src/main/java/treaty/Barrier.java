package treaty;

import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BiFunction;
import treaty.BarrierTables.Key;
import treaty.BarrierTables.Verdict;
import treaty.internal.Backoff;
import treaty.internal.Clients;
import treaty.internal.Context;
import treaty.internal.Coordinator;
import treaty.internal.Http;
import treaty.internal.Json;
import treaty.internal.Scope;

/**
 * Makes a participant's operations idempotent, with a table in the database that they write to. It also records
 * which messages were committed. The database is PostgreSQL, MySQL or MariaDB.
 */
public final class Barrier {
    /** The name of the error for an operation that has returned false. */
    static final String RETURNED_FALSE = "ReturnedFalse";

    /** A repeat waits for a call that is younger than this, so duplicates of quick work get its result. */
    private static final Duration QUICK_CALL = Duration.ofSeconds(1);

    private final LocalTransactions transactions;
    private final JsonMapper json;
    private final String table;
    private final Map<String, Long> runningSince = new ConcurrentHashMap<>();
    private volatile boolean resultsReady;
    private volatile Instant createResultsAt = Instant.MIN;

    /** Uses the table {@code barrier}. */
    public Barrier(LocalTransactions transactions, JsonMapper json) {
        this(transactions, json, "barrier");
    }

    /** Uses the table {@code name} or {@code schema.name}. */
    public Barrier(LocalTransactions transactions, JsonMapper json, String table) {
        if (!table.matches("([A-Za-z_]\\w{0,62}\\.)?[A-Za-z_]\\w{0,62}")) {
            throw new IllegalArgumentException("the barrier table " + table + " is not name or schema.name");
        }
        this.transactions = transactions;
        this.json = json;
        this.table = table;
    }

    /** Returns a participant without operations. */
    public Participant participant() {
        return new Participant(this);
    }

    /** Creates the barrier table and its result table unless they exist. A failure of the second is only logged. */
    public void createTable() {
        create(false);
        hasResults();
    }

    private void create(boolean ofResults) {
        Statements<Void> ddl = tables -> {
            tables.createIfMissing(ofResults);
            return null;
        };
        try {
            transact("creating the barrier's tables", ddl);
        } catch (DatabaseException e) { // PostgreSQL's IF NOT EXISTS fails if another session does the same
            transact("creating the barrier's tables", ddl);
        }
    }

    /**
     * Deletes at most 10,000 barrier rows that are older than {@code age}, and as many results, and returns the number
     * of barrier rows. An operation can run again once its row is gone: a week is reasonable, an hour is not.
     * Schedule {@code treaty database purge}, or repeat it: {@code while (barrier.purge(age) > 0) {}}.
     */
    public int purge(Duration age) {
        if (age.toSeconds() < 1) {
            throw new IllegalArgumentException("the age for a purge is less than a second");
        }
        int deleted = transact("purging the barrier table", tables -> tables.purge(false, age.toSeconds()));
        try {
            transact("purging the barrier's result table",
                    tables -> tables.resultsState() == null ? 0 : tables.purge(true, age.toSeconds()));
        } catch (DatabaseException e) {
            Coordinator.LOG.log(Level.WARNING, e.getMessage());
        }
        return deleted;
    }

    /**
     * Tells the coordinator whether the local transaction of a {@link Message#send} committed. The answer is final: it
     * waits for a transaction that is open, and fences out one that has not begun.
     *
     * @param query the parameters of the coordinator's GET
     */
    public Response checkBack(Map<String, List<String>> query) {
        Key key;
        try {
            key = Key.ofSender(Participant.parameter(query, "gid", 128));
        } catch (IllegalArgumentException e) {
            return Response.error(400, "BadRequest", e.getMessage());
        }
        return serve(key, () -> {
            String reason = transact("the check-back of " + key.xid(), tables -> {
                tables.insert(key, "msg", "rollback");
                return tables.reason(key, "msg");
            });
            if (reason.equals(BarrierTables.PARTIAL)) {
                throw new PartialWorkException(key, null);
            }
            return reason.equals("rollback") ? Response.error(409, "RolledBack", "the local transaction did not commit")
                    : Response.ok(null);
        });
    }

    Response call(Key key, boolean requireTry, Participant.Work work) {
        return serve(key, () -> {
            boolean keepsResults = hasResults();
            return guard(key, local -> {
                Verdict verdict = local.sql(tables -> tables.enterAlone(key, requireTry));
                return switch (verdict) {
                    case IN_PROGRESS -> inProgress(key);
                    case PARTIAL -> throw new PartialWorkException(key, null);
                    case UNTRIED -> Response.error(409, "NoTry", "the branch has no successful try to confirm;"
                            + " run the try and retry, or resolve the branch by hand");
                    case SUSPENDED -> Response.error(409, "Suspended",
                            "the branch is already " + (key.op().equals("cancel") ? "confirmed" : "rolled back"));
                    case EMPTY -> local.commit(Response.ok(null));
                    case DUPLICATE -> local.commit(Response.ok(
                            keepsResults ? local.sql(tables -> tables.loadResult(key)) : null));
                    case RUN -> local.commit(run(local, key, work, keepsResults));
                };
            });
        });
    }

    private Response run(Local local, Key key, Participant.Work work, boolean keepsResults) throws Exception {
        Object result;
        try {
            result = local.behind(() -> work.run(local.transaction.connection(), json));
        } catch (Exception e) {
            local.checkConflicts(e);
            throw refusalOr(key, e);
        }
        local.checkConflicts(null);
        Response response = success(key, result);
        boolean stores = !response.json().equals("{}");
        if (stores && !keepsResults) {
            throw new UnstorableResultException("the barrier cannot store the result; create the table " + table
                    + "_result, and grant SELECT, INSERT and DELETE on it");
        }
        local.confirmIntact(key);
        if (stores) {
            local.sql(tables -> {
                tables.storeResult(key, response.json());
                return null;
            });
        }
        return response;
    }

    /** Returns a task that ends the connection's statement on MySQL, through another connection. */
    Runnable statementKiller(Connection connection) throws SQLException {
        String session = new BarrierTables(new Sql(connection), table).session();
        return session == null ? () -> { } : () -> transact("cancelling a late statement", tables -> {
            tables.killStatement(session);
            return null;
        });
    }

    private Response success(Key key, Object result) {
        if (Boolean.FALSE.equals(result)) {
            throw new FalseResultException("the participant's " + key.op() + " has returned false, which counts as a failure;"
                    + " throw RefusedException to refuse a try or a saga's action, or return null or an object for a success");
        }
        return Response.ok(result == null ? null : json.write(result));
    }

    /** Follows a TCC call that has passed the barrier with that response. `calls` makes the argument of a hook. */
    Response callProvider(Key key, Provider provider, Response passed,
            BiFunction<Deadline, JsonMapper, Participant.Call> calls) {
        Hooks hooks = hook -> {
            var deadline = new Deadline(provider.timeout());
            return Treaty.callOutside(() -> deadline.interrupting(() -> { }, () -> hook.run(calls.apply(deadline, json))));
        };
        Participant.Operation release = call -> {
            provider.release(call);
            return passed;
        };
        return answer(key, () -> switch (key.op()) {
            case "try" -> authorize(key, hooks, provider::authorize, release, passed);
            case "cancel" -> (Response) hooks.run(release);
            default -> (Response) hooks.run(call -> {
                provider.capture(call);
                return passed;
            });
        });
    }

    /** A cancel commits its row before it releases. So without that row, its release follows the authorization. */
    private Response authorize(Key key, Hooks hooks, Participant.Operation authorize, Participant.Operation release,
            Response passed) throws Exception {
        String what = "looking for the cancel of " + key.xid();
        Response late = Response.error(409, "Suspended", "the branch is already rolled back");
        if (transact(what, tables -> tables.isCancelled(key))) {
            return late;
        }
        Object result = null;
        Exception failure = null;
        try {
            result = hooks.run(authorize);
        } catch (Exception e) {
            failure = e;
        }
        try {
            if (transact(what, tables -> tables.isCancelled(key))) {
                hooks.run(release);
                return late;
            }
        } catch (Exception e) {
            throw new IllegalStateException("the authorization " + key.xid() + "/" + key.branch()
                    + " may be held after its cancel; check it at the provider", e);
        }
        if (failure != null) {
            throw refusalOr(key, failure);
        }
        return result == null ? passed : success(key, result);
    }

    private static Exception refusalOr(Key key, Exception error) {
        String name = error.getClass().getSimpleName();
        return isDecline(key, error) ? new RefusedException(Objects.toString(error.getMessage(), name), null, name, error)
                : error;
    }

    /** A confirm, cancel, compensation or consumer must not decline, because its transaction is already decided. */
    private static boolean isDecline(Key key, Exception error) {
        boolean mayRefuse = key.op().equals("try") || key.op().equals("action") && key.type().equals("saga");
        return mayRefuse && !(error instanceof TreatyException) && !Treaty.isConflict(error)
                && Clients.coordinator().options().declines().stream().anyMatch(type -> type.isInstance(error));
    }

    <E extends Exception> void send(Message.Prepared message, Message.Work<E> work) throws E {
        Key key = Key.ofSender(message.xid());
        guard(key, local -> {
            if (!local.sql(tables -> tables.insert(key, "msg", "msg"))) {
                throw message.rolledBack("the check-back came first; raise the message's timeout");
            }
            message.begin(local.transaction.connection());
            local.behind(Computation.of(() -> work.run(message)));
            local.checkConflicts(null);
            local.confirmIntact(key);
            message.beforeCommit();
            return local.commit(null);
        });
    }

    /** Turns a repeat of a running call away before it takes a connection. */
    private Response serve(Key key, Computation<Response, Exception> call) {
        for (Long since; (since = runningSince.putIfAbsent(key.work(), System.nanoTime())) != null;) {
            if (System.nanoTime() - since > QUICK_CALL.toNanos() || !Backoff.sleep(10)) {
                return inProgress(key);
            }
        }
        try {
            return answer(key, call);
        } finally {
            runningSince.remove(key.work());
        }
    }

    /** Turns exceptions into responses. */
    private Response answer(Key key, Computation<Response, Exception> call) {
        try {
            return call.call();
        } catch (RefusedException refusal) {
            return Response.error(409, refusal.code(), refusal.getMessage());
        } catch (Exception e) {
            // Operators see the response, so the text of the user's error goes to the log alone.
            Coordinator.LOG.log(Level.ERROR, key.op() + " of " + key.xid() + ", branch " + key.branch() + ", failed", e);
            if (e instanceof DatabaseException) {
                resultsReady = false; // the table may be gone, so the retry looks again
            }
            if (e instanceof PartialWorkException || e instanceof UnstorableResultException) {
                return Response.error(500, "Internal", e.getMessage());
            } else if (e instanceof Deadline.Exceeded) {
                return Response.error(500, "Timeout", e.getMessage());
            } else if (e instanceof FalseResultException) {
                return Response.error(500, RETURNED_FALSE, e.getMessage());
            }
            String message = key.op() + " failed with " + e.getClass().getName() + "; see the participant's log";
            return Response.error(500, "Internal", message, key.op().equals("try") && Treaty.isConflict(e));
        }
    }

    private static Response inProgress(Key key) {
        return Response.error(425, "InProgress", "an earlier call for this branch is still running",
                key.op().equals("try"));
    }

    /** Returns whether results can be stored, and creates their table if it is missing. */
    private boolean hasResults() {
        if (resultsReady) {
            return true;
        }
        String looking = "looking for the barrier's result table";
        String cause = "SELECT or INSERT is denied";
        boolean due = Instant.now().isAfter(createResultsAt);
        String state = transact(looking, BarrierTables::resultsState);
        if (state == null && due) {
            try {
                create(true);
            } catch (DatabaseException e) {
                cause = e.getMessage();
            }
            state = transact(looking, BarrierTables::resultsState);
        }
        boolean ready = "ready".equals(state);
        if (!ready && due) {
            createResultsAt = Instant.now().plusSeconds(60);
            Coordinator.LOG.log(Level.WARNING, "the barrier cannot use the table " + table + "_result (" + cause
                    + "), so a call that returns a result fails; create it, and grant SELECT, INSERT and DELETE on it");
        }
        resultsReady = ready;
        return ready;
    }

    /**
     * Runs work in a local transaction, which rolls back unless the work commits it. That is outside any global
     * transaction, or AT mode would undo the work a second time.
     */
    private <T, E extends Exception> T guard(Key key, Guarded<T, E> work) throws E {
        var local = new Local("the barrier of " + key.xid(), key.xid());
        try {
            return new Context(local.scope, null, null).call(() -> {
                try (local) {
                    local.begin();
                    return work.run(local);
                }
            });
        } catch (Throwable error) {
            if (!local.committing && local.tables != null && markIfPartial(key, local.tables.ownId())) {
                throw new PartialWorkException(key, error);
            }
            throw error;
        }
    }

    /** Returns whether the row of failed work has survived its rollback. */
    private boolean markIfPartial(Key key, String rowId) {
        String what = "checking the barrier row of " + key.xid() + " after its rollback";
        boolean survived = false;
        try {
            survived = rowId != null && transact(what, tables -> tables.hasRow(key, rowId));
            if (survived) {
                transact(what, tables -> {
                    tables.markPartial(key);
                    return null;
                });
            }
        } catch (RuntimeException e) {
            Coordinator.LOG.log(Level.ERROR, what + " failed", e);
        }
        return survived;
    }

    private <T> T transact(String what, Statements<T> statements) {
        return Treaty.callOutside(() -> {
            try (var local = new Local(what, null)) {
                local.begin();
                return local.commit(local.sql(statements));
            }
        });
    }

    private interface Statements<T> {
        T run(BarrierTables tables) throws SQLException;
    }

    /** Runs a provider's method within its timeout. */
    private interface Hooks {
        Object run(Participant.Operation hook) throws Exception;
    }

    private interface Guarded<T, E extends Exception> {
        T run(Local local) throws E;
    }

    /** A local transaction whose own failures are unchecked, so that they stay apart from the work's. */
    private final class Local implements AutoCloseable {
        private final String what;
        private final Scope scope;
        private LocalTransactions.Transaction transaction;
        private BarrierTables tables;
        private boolean committing;

        Local(String what, String gid) {
            this.what = what;
            scope = Scope.ofBarrier(gid);
        }

        void begin() {
            tables = sql(none -> {
                transaction = transactions.begin();
                Connection connection = transaction.connection();
                var sql = new Sql(connection);
                if (sql.isPostgres()) {
                    sql.update("SET LOCAL treaty.strict = off"); // the pool may have a strict role, and no hook
                }
                return new BarrierTables(sql, table);
            });
        }

        /** Runs the application's work, which may write only where the barrier's statements have run. */
        <T, E extends Exception> T behind(Computation<T, E> work) throws E {
            return new Context(scope.forWork(), null, null).call(work);
        }

        /** Throws if the work has swallowed a lock conflict, so that the call repeats. `thrown` is the work's error, or null. */
        void checkConflicts(Exception thrown) {
            Scope.Problem swallowed = scope.statementConflict();
            if (swallowed != null && (thrown instanceof RefusedException || !Treaty.isConflict(thrown))) {
                var conflict = new ConflictException(what + ": " + swallowed.text(), scope.barrierGid(), "lock_conflict",
                        swallowed.cause());
                if (thrown != null) {
                    conflict.addSuppressed(thrown);
                }
                throw conflict;
            }
        }

        <T> T sql(Statements<T> statements) {
            try {
                return statements.run(tables);
            } catch (SQLException e) {
                throw new DatabaseException(what, e);
            }
        }

        /** Fails if the work has ignored an error that ended the transaction. COMMIT would succeed and store nothing. */
        void confirmIntact(Key key) {
            transaction.flush();
            if (!sql(own -> own.hasRow(key, own.ownId()))) {
                throw new DatabaseException(what + ": the local transaction was rolled back in the middle of its work",
                        null);
            }
        }

        <T> T commit(T result) {
            committing = true;
            return sql(none -> {
                transaction.commit();
                return result;
            });
        }

        @Override
        public void close() {
            try {
                if (transaction != null) {
                    transaction.close();
                }
            } catch (SQLException e) {
                throw new DatabaseException(what, e);
            }
        }
    }

    private static final class FalseResultException extends IllegalStateException {
        private static final long serialVersionUID = 1L;

        FalseResultException(String message) {
            super(message);
        }
    }

    private static final class UnstorableResultException extends IllegalStateException {
        private static final long serialVersionUID = 1L;

        UnstorableResultException(String message) {
            super(message);
        }
    }

    /** Work has committed the barrier's transaction by itself, and then failed. */
    private static final class PartialWorkException extends UnknownOutcomeException {
        private static final long serialVersionUID = 1L;

        PartialWorkException(Key key, Throwable cause) {
            super("the work of " + key.xid() + ", branch " + key.branch() + ", committed the barrier's transaction"
                    + " itself (on MySQL, BEGIN and DDL also commit), and may be partly applied; "
                    + (key.op().equals("msg") ? "the message is aborted, so check the data"
                            : "undo its writes, then delete its barrier rows that have the reason 'partial'"),
                    key.xid(), null, null, cause);
        }
    }

    /**
     * What to answer the coordinator.
     *
     * @param status the HTTP status
     * @param json the body, of the type {@code application/json}
     */
    public record Response(int status, String json) {
        /** Returns the headers to send with it. A success has a receipt, which a try's caller requires. */
        public Map<String, String> headers() {
            return status / 100 == 2
                    ? Map.of("Content-Type", "application/json", Http.RECEIPT_HEADER, Http.PARTICIPANT_RECEIPT)
                    : Map.of("Content-Type", "application/json");
        }

        static Response ok(String json) {
            return new Response(200, json == null ? "{}" : json);
        }

        static Response error(int status, String name, String message) {
            return error(status, name, message, false);
        }

        /** With {@code conflict}, it tells the caller of a try that a new transaction can succeed. */
        static Response error(int status, String name, String message, boolean conflict) {
            return new Response(status,
                    Json.write(Json.object("error", name, "message", message, "conflict", conflict ? true : null)));
        }
    }
}

package treaty;

import java.lang.System.Logger.Level;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.atomic.AtomicBoolean;
import treaty.internal.Backoff;
import treaty.internal.Context;
import treaty.internal.Coordinator.Request;
import treaty.internal.Coordinator;
import treaty.internal.Escapes;
import treaty.internal.Json;
import treaty.internal.Scope;
import treaty.internal.TestMode;

/**
 * Runs code in a global transaction, from {@link Treaty#transaction}.
 *
 * <p>The block commits when the code returns, after it has waited two seconds for unfinished work. If the code throws,
 * the block rolls back and passes the exception on. If the thread is in a global transaction already, the code joins
 * it: the block commits nothing and ignores its options, and a failure rolls the whole transaction back.
 *
 * <p>A block that began its transaction reports a driver's or an ORM's exception as the cause of a
 * {@link ConflictException} after a lock conflict, and of a {@link RolledBackException} after a write that came too late.
 */
public final class Block {
    private static final Duration SETTLE_TIME = Duration.ofSeconds(2);
    private static final long UNDO_POLL_MS = 250;
    /** The statuses of a branch that has left no write. */
    private static final Set<String> UNDONE = Set.of("PhaseTwo_Rollbacked", "PhaseOne_Failed", "PhaseOne_RDONLY");
    private static final AtomicBoolean ATTEMPTS_SUGGESTED = new AtomicBoolean();
    private static final AtomicBoolean WARNED_OF_RESPONSE = new AtomicBoolean();

    private final Treaty treaty;
    private final String name;
    private String businessKey;
    private Duration timeout;
    private Duration commitWait;
    private int attempts = 1;
    private List<Object> arguments = List.of();
    private boolean ordered;
    private boolean requiresNew;

    Block(Treaty treaty, String name) {
        this.treaty = treaty;
        this.name = name;
    }

    /** Sets what operators search for, such as {@code order-4711}. It need not be unique. */
    public Block businessKey(String key) {
        businessKey = key;
        return this;
    }

    /** Sets when the coordinator rolls an undecided transaction back. Its default is a minute. */
    public Block timeout(Duration time) {
        timeout = time;
        return this;
    }

    /** Sets how long to wait for phase two of a commit. By default the block returns once the decision is durable. */
    public Block commitWait(Duration time) {
        commitWait = time;
        return this;
    }

    /**
     * Runs the code again in a new transaction after a lock conflict, also a callee's, up to this many times in all.
     * An attempt starts once the last one's AT branches are undone. If they hang or outlast its timeout, the block
     * throws that attempt's exception, with the reason in a suppressed {@link RollbackHungException}.
     *
     * <p>An attempt waits only briefly for a held row, and the next one first queues for that row at
     * the coordinator. That time counts towards its timeout.
     */
    public Block attempts(int count) {
        if (count < 1) {
            throw new IllegalArgumentException("attempts must be at least 1");
        }
        attempts = count;
        return this;
    }

    /** Names objects that the code gets from outside. The starter resets such entities for a retry. */
    public Block arguments(Object... values) {
        arguments = Arrays.asList(values);
        return this;
    }

    /** Makes phase two handle one branch at a time. */
    public Block ordered(boolean value) {
        ordered = value;
        return this;
    }

    /** Begins an independent transaction even if the thread is in one. */
    public Block requiresNew(boolean value) {
        requiresNew = value;
        return this;
    }

    /** Is {@link #call} for code without a result. */
    public <E extends Throwable> void run(Action<E> code) throws E {
        call(Computation.of(code));
    }

    /**
     * Runs the code, and returns its result once the transaction has committed, or has rolled back after
     * {@link Treaty#setRollbackOnly}.
     *
     * @throws RolledBackException if the code returned, but the transaction did not commit
     * @throws UnknownOutcomeException if the commit got no answer; {@link Treaty#commit} learns the outcome
     */
    public <T, E extends Throwable> T call(Computation<T, E> code) throws E {
        Context outer = Context.current();
        if (outer.scope().xid() != null && !requiresNew) {
            return Context.asWork(outer.scope().start("a nested block is still in flight"), () -> join(outer, code));
        }
        if (!requiresNew) {
            Escapes.checkWrite(outer.scope(), "the global transaction " + name);
        }
        return treaty.framework().aroundBlock(() -> runAttempts(code));
    }

    private <T, E extends Throwable> T runAttempts(Computation<T, E> code) throws E {
        treaty.framework().beforeBegin();
        var backoff = new Backoff(50, 2000);
        var queue = new RetryQueue(treaty.coordinator(), treaty.framework());
        Framework.Snapshot loaded = attempts > 1 ? treaty.framework().beforeAttempts(arguments) : Framework.Snapshot.EMPTY;
        boolean refreshes = !TestMode.isOn() && Context.current().scope().xid() == null && Context.enclosing() == null;
        Computation<T, E> attemptsCode = refreshes ? () -> treaty.framework().aroundAttempt(code) : code;
        Throwable lastConflict = null;
        int attempt = 1;
        while (true) {
            Scope scope = Scope.began(begin());
            scope.setAwaitsTestTransactions(!treaty.framework().isInTestTransaction());
            boolean isFirst = attempt == 1;
            boolean isLast = attempt == attempts || TestMode.isOn();
            try {
                T result = runAndDecide(scope, () -> {
                    queue.takeTurn(scope, isLast);
                    return isFirst ? attemptsCode.call() : repeat(scope, loaded, attemptsCode);
                });
                scope.decision().complete(null);
                return result;
            } catch (RetryQueue.Failure failure) {
                if (failure.timeout() != null) {
                    lastConflict.addSuppressed(failure.timeout());
                }
                if (failure.timeout() != null || !Backoff.sleep(backoff.nextMs())) {
                    throw Block.<E>asThrown(lastConflict);
                }
            } catch (Throwable error) {
                scope.decision().complete(error);
                boolean conflict = Treaty.isConflict(error) || scope.hasConflict();
                boolean repeatable = conflict && scope.hasFailed() && !isUnsettled(error)
                        && !(scope.statementConflict() != null && isCancelled(error));
                if (repeatable && scope.hasAnswered()) {
                    error.addSuppressed(new NotRetried(name + " cannot be repeated, because it has answered its gRPC call;"
                            + " answer after the transaction, from the method that calls it"));
                    throw error;
                } else if (repeatable && attempts == 1) {
                    suggestAttempts(scope, error);
                }
                if (isLast || !repeatable) {
                    throw error;
                }
                String why = scope.isUndone() ? null : awaitUndo(scope.xid());
                if (why != null && !Thread.currentThread().isInterrupted()) {
                    var gaveUp = new RollbackHungException(scope.xid(), "retry gave up, because the rollback of "
                            + scope.xid() + " " + why);
                    Coordinator.LOG.log(Level.ERROR, gaveUp.getMessage());
                    error.addSuppressed(gaveUp);
                }
                if (why != null || !Backoff.sleep(queue.noteConflict(scope, error) ? 0 : backoff.nextMs())) {
                    throw error;
                }
                lastConflict = error;
                attempt++;
            }
        }
    }

    /** The exception stays the application's own. Tomcat logs only its root cause, so the process also warns once. */
    private void suggestAttempts(Scope scope, Throwable error) {
        String advice = name + " met a lock conflict in " + scope.xid() + ", and has only one attempt; if it is safe to"
                + " repeat, set @GlobalTransaction(attempts = 10), or attempts(10) on the block";
        if (Arrays.stream(error.getSuppressed()).noneMatch(NotRetried.class::isInstance)) {
            error.addSuppressed(new NotRetried(advice));
        }
        if (!ATTEMPTS_SUGGESTED.getAndSet(true)) {
            Coordinator.LOG.log(Level.WARNING, advice);
        }
    }

    private static <T, E extends Throwable> T repeat(Scope scope, Framework.Snapshot loaded, Computation<T, E> code)
            throws E {
        loaded.restore();
        T result = code.call();
        if (!scope.isRollbackOnly()) {
            loaded.requireNoLostUpdate();
        }
        return result;
    }

    /** An attempt's exception is an E or unchecked, and the cast is erased. */
    @SuppressWarnings("unchecked")
    private static <E extends Throwable> E asThrown(Throwable error) {
        return (E) error;
    }

    /**
     * Waits until the AT branches are undone and returns null, or returns why it stopped waiting. An attempt that
     * started sooner would see rows that the undo then takes away.
     */
    private String awaitUndo(String xid) {
        do {
            Map<String, Object> found;
            try {
                found = treaty.coordinator().send(Treaty.stateRequest(xid));
                if ("Begin".equals(found.get("status"))) { // the block's rollback request was lost
                    treaty.rollback(xid, null);
                    found = treaty.coordinator().send(Treaty.stateRequest(xid));
                }
            } catch (TreatyException e) { // a transaction without a record has no undo to come
                return "transaction_not_found".equals(e.code()) ? null
                        : "is in an unknown state (" + e.getMessage() + ")";
            }
            State state = State.of(found);
            List<?> all = found.get("branches") instanceof List<?> list ? list : List.of();
            List<Map<String, Object>> branches = all.stream().map(Json::members)
                    .filter(branch -> "AT".equals(branch.get("mode"))).toList();
            if (state.hung()) {
                return "is hung";
            } else if (state.committed() || "deleted".equals(found.get("ended"))
                    || branches.stream().anyMatch(branch -> Boolean.TRUE.equals(branch.get("given_up")))) {
                return "was overruled";
            } else if (state.finished()
                    || branches.stream().allMatch(branch -> UNDONE.contains(Json.text(branch, "status")))) {
                return null;
            } else if (((Number) found.get("age_ms")).longValue() > ((Number) found.get("timeout_ms")).longValue()) {
                return "has outlasted the transaction's timeout";
            }
        } while (Backoff.sleep(UNDO_POLL_MS));
        return "was still running when the thread was interrupted";
    }

    private static boolean isUnsettled(Throwable error) {
        return Treaty.causes(error).anyMatch(cause -> cause instanceof UnknownOutcomeException
                || Arrays.stream(cause.getSuppressed()).anyMatch(RollbackHungException.class::isInstance));
    }

    private static boolean isCancelled(Throwable error) {
        return Thread.currentThread().isInterrupted() || Treaty.causes(error)
                .anyMatch(cause -> cause instanceof InterruptedException || cause instanceof CancellationException);
    }

    private String begin() {
        // An orphan that a lost attempt began is empty, and times out.
        return Json.text(treaty.coordinator().send(new Request("begin", "transactions", null, Json.object(
                "name", name, "business_key", businessKey, "application", treaty.application(),
                "timeout_ms", timeout, "ordered", ordered ? true : null)).key(null).harmless()), "xid");
    }

    private <T, E extends Throwable> T join(Context outer, Computation<T, E> code) throws E {
        try {
            T result = new Context(outer.scope(), treaty.coordinator(), outer.task()).call(code);
            requireNoIgnoredFailure(outer.scope());
            return result;
        } catch (Throwable error) {
            rollBack(outer.scope(), error);
            throw error;
        }
    }

    private <T, E extends Throwable> T runAndDecide(Scope scope, Computation<T, E> code) throws E {
        T result;
        try {
            result = runToEnd(scope, code);
        } catch (Throwable error) {
            boolean wraps = DriverErrors.isDrivers(error);
            // After the block's own rollback, the status would not tell why a statement was refused.
            String status = wraps && DriverErrors.mayMeanRollback(error) ? treaty.coordinator().statusOf(scope.xid()) : "";
            end(scope, error);
            if (wraps && Treaty.isConflict(error)
                    && (scope.isUndone() || !treaty.coordinator().statusOf(scope.xid()).contains("Commit"))) {
                throw DriverErrors.asConflict(scope.xid(), error);
            } else if (status.contains("Rollback")) {
                throw DriverErrors.asRolledBack(scope.xid(), status, error);
            } else if (status.equals(Coordinator.NO_RECORD) || Coordinator.hasNoRecord(error, scope.xid())) {
                // No commit was sent. A begin is not stored before the first branch, so a crash can lose it.
                throw new RolledBackException(scope.xid() + " cannot commit, because the coordinator has no record of it,"
                        + " as after a restart; begin a new transaction", scope.xid(), null, error);
            }
            throw error;
        }
        if (scope.isRollbackOnly()) {
            var rolledBack = new RolledBackException(scope.xid() + " is rollback-only", scope.xid(), null, null);
            end(scope, rolledBack);
            if (isUnsettled(rolledBack)) { // the result would hide a hung rollback
                throw rolledBack;
            }
            return result;
        }
        try {
            treaty.commit(scope.xid(), commitWait, scope.receipts().held());
        } catch (RolledBackException | RejectedException error) {
            end(scope, error); // the rollback request also finds out whether phase two is hung
            throw error;
        } catch (TreatyException undecided) {
            treaty.framework().afterFailure();
            throw undecided;
        }
        runCallbacks(scope, scope.end(), true);
        return result;
    }

    private <T, E extends Throwable> T runToEnd(Scope scope, Computation<T, E> code) throws E {
        T result;
        boolean hadResponded = treaty.framework().hasResponded();
        try {
            result = scope.own(treaty.coordinator()).call(code);
        } catch (UnknownOutcomeException error) {
            if (!scope.xid().equals(error.xid())) {
                throw error;
            }
            // Whatever became of that branch, this transaction will never commit.
            throw new RolledBackException(scope.xid() + " is rolled back after this: " + error.getMessage(),
                    scope.xid(), null, error.getCause());
        } catch (RuntimeException error) {
            // The code has ignored a decline, and a write has met the rollback. JPA would only say "Unable to commit".
            if (scope.declined() != null && Treaty.causes(error)
                    .anyMatch(cause -> cause instanceof SQLException e && "25000".equals(e.getSQLState()))) {
                throw new RolledBackException(scope.xid() + " is rolled back, because " + scope.declined().text(),
                        scope.xid(), null, error);
            }
            throw error;
        }
        if (!hadResponded && treaty.framework().hasResponded() && !WARNED_OF_RESPONSE.getAndSet(true)) {
            Coordinator.LOG.log(Level.WARNING, name + " has sent its response's status before " + scope.xid() + " is"
                    + " decided, so a client can see a success that rolls back; respond after the transaction");
        }
        // A fallback may have answered a conflict with setRollbackOnly().
        if (scope.isRollbackOnly() && (scope.statementConflict() == null || scope.hasAnswered())) {
            return result;
        }
        Scope.Problem problem = scope.hasFailed() || scope.isRollbackOnly() ? null : scope.settle(SETTLE_TIME, true);
        Scope.Problem swallowed = scope.statementConflict();
        if (swallowed != null) {
            throw new ConflictException(scope.xid() + " is rolled back, because " + swallowed.text()
                    + "; run the transaction again", scope.xid(), "lock_conflict", swallowed.cause());
        } else if (problem != null && scope.hasConflict()) {
            throw new ConflictException(scope.xid() + " is rolled back, because a callee met a lock conflict, and its"
                    + " error was ignored; run the transaction again", scope.xid(), "lock_conflict",
                    Treaty.isConflict(problem.cause()) ? problem.cause() : null);
        } else if (problem != null) {
            // An unknown outcome among the causes would blur this one.
            Throwable cause = isUnsettled(problem.cause()) ? null : problem.cause();
            throw new RolledBackException(scope.xid() + " is rolled back, because "
                    + problem.withAdvice("finish all work inside the block"), scope.xid(), null, cause);
        }
        requireNoIgnoredFailure(scope);
        if (Thread.currentThread().isInterrupted()) {
            throw new RolledBackException(scope.xid() + " is rolled back, because its thread was interrupted",
                    scope.xid(), null, null);
        }
        return result;
    }

    private static void requireNoIgnoredFailure(Scope scope) {
        if (scope.hasFailed()) {
            throw new RolledBackException(scope.xid() + " is rolled back, because a part of the block failed,"
                    + " and its error was ignored, or it was marked rollback-only", scope.xid(), null, null);
        }
    }

    private void end(Scope scope, Throwable error) {
        List<Scope.Callback> callbacks = scope.end();
        rollBack(scope, error);
        treaty.framework().afterFailure();
        runCallbacks(scope, callbacks, false);
    }

    private void rollBack(Scope scope, Throwable error) {
        // The history shows the type alone, because the text may hold private data.
        if (treaty.abandon(scope, scope.isRollbackOnly() ? "the block was marked rollback-only"
                : "the block failed with " + error.getClass().getName())) {
            error.addSuppressed(new RollbackHungException(scope.xid()));
        }
    }

    /** Hides a failure from the block's caller, who would take it for the outcome. */
    private static void runCallbacks(Scope scope, List<Scope.Callback> callbacks, boolean committed) {
        for (Scope.Callback callback : callbacks) {
            try {
                if (callback.onCommit() == committed) {
                    Context.PUBLIC.call(Computation.of(callback.action()::run));
                }
            } catch (Throwable error) {
                Coordinator.LOG.log(Level.ERROR, "a callback of " + scope.xid() + " failed", error);
            }
        }
    }

    /** A note in another exception's stack trace. */
    private static final class NotRetried extends RuntimeException {
        private static final long serialVersionUID = 1L;

        NotRetried(String message) {
            super(message, null, false, false);
        }
    }
}

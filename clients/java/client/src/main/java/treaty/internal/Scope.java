package treaty.internal;

import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import treaty.RolledBackException;
import treaty.Treaty;

/**
 * A global transaction as one block or request sees it, with its unfinished work.
 *
 * <ol>
 * <li>It starts with its {@code xid}. A block then sets {@code owner}, and {@code queues} tells statements to wait briefly.
 * <li>Its code runs. Writes, calls and tasks are {@code pending} until they end. These fields prevent a success:
 *     <ul>
 *     <li>{@code lost}: work has failed, and the code may not know. It is final.
 *     <li>{@code declined}: the code has got a callee's thrown decline. It is final, but an execution's response passes.
 *     <li>{@code statementConflicts}: a statement has met a lock conflict, and has not succeeded since.
 *     <li>{@code dropped}: Treaty has failed a callee's statement, and it has not succeeded since.
 *     <li>{@code rollbackOnly}, {@code failed}: the block's code wants a rollback; a rollback has been requested.
 *     </ul>
 *     {@code conflicted} and {@code openConflict} say that a failure is worth another attempt, and {@code answered}
 *     that none is possible.
 * <li>The code reports success, and {@link #settle} sets {@code closed}. Pending work that fails from then on is lost.
 * <li>{@code ended} refuses further work. A block sets it in {@link #settle}, and an execution in {@link Receipts#end}.
 * <li>A block commits or rolls back, which may set {@code undone}. It runs its {@code callbacks}, and completes
 *     {@code decision}.
 * </ol>
 *
 * <p>Two kinds of code have a scope of their own but no xid, and {@link Escapes} restricts them: an execution that does
 * not join, and work behind a barrier.
 */
public final class Scope {
    /** Code that has lost its context. */
    public static final Scope UNBOUND = new Scope(null, false);
    /** Code that is deliberately in no global transaction. */
    public static final Scope OUTSIDE = new Scope(null, false);
    /** Code that is in none without having said so: a public route, startup, or a callback after the outcome. */
    public static final Scope PUBLIC = new Scope(null, false);

    /** Admits no character that has a meaning in an SQL string or a header. */
    private static final Pattern XID = Pattern.compile("[A-Za-z0-9._:\\[\\]-]{1,108}:[1-9][0-9]{0,18}");
    private static final String DROPPED =
            "a statement met a lock conflict, a refusal or a failed registration, and was not repeated";

    private final String xid;
    private final boolean block;
    private final StatementFailures dropped = new StatementFailures();
    /** The last own conflict that no later write has overcome. */
    private final AtomicReference<Throwable> openConflict = new AtomicReference<>();
    private final StatementFailures statementConflicts;
    private final AtomicReference<Problem> declined = new AtomicReference<>();
    private final IncomingCall request;
    private final Receipts receipts;
    private final CompletableFuture<Throwable> decision = new CompletableFuture<>();
    /** The hooks' sessions that belong to a barrier's local transaction, or null without a barrier. */
    private volatile Set<Object> barrierSessions;
    private volatile boolean behindBarrier;
    private volatile String barrierGid;
    private volatile boolean answered;
    private volatile boolean failed;
    private volatile boolean undone;
    private volatile boolean conflicted;
    private volatile String conflictRow;
    private volatile boolean queues;
    private volatile boolean awaitsTestTransactions;
    private volatile Context owner;
    private volatile boolean rollbackOnly;

    private final ReentrantLock lock = new ReentrantLock();
    private final Condition progress = lock.newCondition();
    private final Set<Work> pending = new LinkedHashSet<>();
    private final List<Callback> callbacks = new ArrayList<>();
    private Problem lost;
    private boolean closed;
    private boolean ended;

    /** Runs after a commit, or else after a rollback. */
    public record Callback(boolean onCommit, Runnable action) { }

    /** Why a scope cannot succeed. The cause may be null. */
    public record Problem(String text, Throwable cause) {
        /** Adds advice on unfinished work, unless the problem is a call's failure, whose text has its own remedy. */
        public String withAdvice(String advice) {
            return cause instanceof RolledBackException ? text : text + "; " + advice;
        }
    }

    private Scope(String xid, boolean block) {
        this(xid, block, IncomingCall.NONE, new StatementFailures());
    }

    private Scope(String xid, boolean block, IncomingCall request, StatementFailures statementConflicts) {
        this.xid = xid;
        this.statementConflicts = statementConflicts;
        this.block = block;
        this.request = request;
        this.receipts = new Receipts(this, request.token(), request.route());
    }

    /** Returns the scope of the block that began the transaction. */
    public static Scope began(String xid) {
        return new Scope(requireXid(xid), true);
    }

    /** Returns the scope of code that works for a caller's transaction. */
    public static Scope joined(String xid) {
        return new Scope(requireXid(xid), false);
    }

    /** Returns a request's scope. The xid is null unless its route joins. */
    public static Scope ofRequest(String xid, IncomingCall request) {
        return xid == null && request.token() == null ? PUBLIC
                : new Scope(xid == null ? null : requireXid(xid), false, request, new StatementFailures());
    }

    /** Returns the scope of a barrier's own statements. They reveal its session, through any wrapper. */
    public static Scope ofBarrier(String gid) {
        var scope = new Scope(null, false);
        scope.barrierGid = gid;
        scope.barrierSessions = ConcurrentHashMap.newKeySet();
        return scope;
    }

    /** Returns the scope of the application's work behind this barrier. The two share their statements' conflicts. */
    public Scope forWork() {
        var scope = new Scope(null, false, IncomingCall.NONE, statementConflicts);
        scope.barrierGid = barrierGid;
        scope.barrierSessions = Set.copyOf(barrierSessions);
        scope.behindBarrier = true;
        return scope;
    }

    /** Returns the gid of the barrier's call, or null. An ORM's flush runs in the barrier's own scope, so that has it too. */
    public String barrierGid() {
        return barrierGid;
    }

    public boolean isBehindBarrier() {
        return behindBarrier;
    }

    /** Returns whether a hook's session is the barrier's. Each statement without an xid must call it. */
    public boolean claimsSession(Object session) {
        if (barrierSessions != null && !behindBarrier) {
            barrierSessions.add(session);
        }
        return barrierSessions != null && barrierSessions.contains(session);
    }

    /** Returns whether this is an execution that does not join. */
    public boolean isUnjoined() {
        return xid == null && receipts.isAsked();
    }

    /** Returns whether this is an execution of a participant's call. */
    boolean isReadOnly() {
        return isUnjoined() && request.isReadOnly();
    }

    /** Returns whether this is an execution that has got an xid, and does not join. */
    boolean ignoresXid() {
        return isUnjoined() && request.hasXid() && !request.isReadOnly();
    }

    public Receipts receipts() {
        return receipts;
    }

    /** Returns the block's coordinator, or else that of the process. */
    public Coordinator coordinator() {
        return owner != null ? owner.coordinator() : Clients.coordinator();
    }

    /** A block completes it with its attempt's exception, or with null if it returns a result. */
    public CompletableFuture<Throwable> decision() {
        return decision;
    }

    /** Records that the block's code has answered its request, which another attempt could not do again. */
    public void markAnswered() {
        answered = true;
    }

    public boolean hasAnswered() {
        return answered;
    }

    public static boolean isXid(String text) {
        return text != null && XID.matcher(text).matches();
    }

    public static String requireXid(String text) {
        if (!isXid(text)) {
            throw new IllegalArgumentException("an xid must have the form host:port:number");
        }
        return text;
    }

    /** Returns null outside global transactions. */
    public String xid() {
        return xid;
    }

    public boolean isBlock() {
        return block;
    }

    /** Returns the context for the code of the block that began the transaction. */
    public Context own(Coordinator coordinator) {
        owner = new Context(this, coordinator, null);
        return owner;
    }

    /** Returns false in a nested block, a task or a request, even if its context is equal. */
    public boolean isOwner(Context context) {
        return context == owner;
    }

    /** Records that the block's own code wants a rollback without an exception. */
    public void setRollbackOnly() {
        rollbackOnly = true;
    }

    public boolean isRollbackOnly() {
        return rollbackOnly;
    }

    /** Keeps the block from committing, even if its rollback does not reach the coordinator. */
    public void fail() {
        failed = true;
    }

    public boolean hasFailed() {
        return failed;
    }

    /** Records that the rollback is known to be complete. */
    public void markUndone() {
        undone = true;
    }

    public boolean isUndone() {
        return undone;
    }

    /** Records that the request or a callee has met a lock conflict. The row may be null. */
    public void markConflict(String row) {
        noteRow(row);
        conflicted = true;
    }

    /** Records the row for which the next attempt can queue. It may be null. */
    public void noteRow(String row) {
        conflictRow = ConflictRows.isRow(row) ? row : conflictRow;
    }

    /** An execution does not count an own conflict that it has overcome. */
    public boolean hasConflict() {
        return conflicted || openConflict.get() != null || !statementConflicts.open().isEmpty();
    }

    /** Returns the row of the last conflict that named one, or null. */
    public String conflictRow() {
        return conflictRow;
    }

    /** Records whether the block's next attempt will queue for a held row, so that a statement waits only briefly. */
    public void setQueues(boolean value) {
        queues = value;
    }

    public boolean queues() {
        return queues;
    }

    /** Records whether, in the test mode, a local transaction that begins in this scope counts as its work. */
    public void setAwaitsTestTransactions(boolean value) {
        awaitsTestTransactions = value;
    }

    public boolean awaitsTestTransactions() {
        return awaitsTestTransactions;
    }

    /** Returns whether the next attempt will queue for the error's row. */
    public boolean queuesAfter(Throwable error) {
        return queues && ConflictRows.of(error) != null;
    }

    /** Records a request's conflict, because its filter sees only the response. A block notes only the row. */
    public void note(Throwable error) {
        if (xid != null && Treaty.isConflict(error)) {
            String row = ConflictRows.of(error);
            conflictRow = row != null ? row : conflictRow;
            if (receipts.isAsked()) {
                openConflict.set(error);
            } else if (!block) {
                conflicted = true;
            }
        }
    }

    /** Records a request's failure that Treaty has caused, and that a framework may swallow. */
    public void drop(Throwable cause) {
        drop(null, cause);
    }

    /** As {@link #drop(Throwable)}, for a statement whose repeat overcomes the failure. */
    public void drop(Object[] statement, Throwable cause) {
        dropped.add(statement, cause);
    }

    /** Records a statement's lock conflict. The statement is its texts and values, or null if nothing can repeat it. */
    public void noteStatementConflict(Object[] statement, Throwable error) {
        statementConflicts.add(statement, error);
    }

    /** Returns a statement's lock conflict that still stands, or null. */
    public Problem statementConflict() {
        List<StatementFailures.Failure> open = statementConflicts.open();
        return open.isEmpty() ? null
                : new Problem("a statement met a lock conflict, and its error was ignored", open.get(0).error());
    }

    /** Call it before a statement, and run the result after its success. */
    public Runnable startRepeat(boolean writes, Supplier<Object[]> statement) {
        List<StatementFailures.Failure> repeats = dropped.open();
        Throwable overcomes = openConflict.get();
        List<StatementFailures.Failure> noted = statementConflicts.open();
        return () -> {
            if (!noted.isEmpty()) {
                statementConflicts.overcome(statement.get(), noted);
            }
            if (!repeats.isEmpty()) {
                dropped.overcome(statement.get(), repeats);
            }
            if (writes || !noted.isEmpty() && statementConflicts.open().isEmpty()) {
                openConflict.compareAndSet(overcomes, null);
            }
        };
    }

    /** Records a callee's thrown decline, whose response the code gets. */
    void decline(Problem problem) {
        declined.compareAndSet(null, problem);
        receipts.markThrown();
    }

    /** Returns the first such decline, or null. */
    public Problem declined() {
        return declined.get();
    }

    boolean hasDropped() {
        return !dropped.open().isEmpty();
    }

    /** Adds work, described as in "a try is still in flight". Returns null if the block has ended. */
    public Work tryStart(String state) {
        lock.lock();
        try {
            if (ended) {
                return null;
            }
            var work = new Work(state);
            pending.add(work);
            return work;
        } finally {
            lock.unlock();
        }
    }

    /** Like tryStart, but throws IllegalStateException if the block has ended. */
    public Work start(String state) {
        Work work = tryStart(state);
        if (work == null) {
            throw new IllegalStateException(endedText());
        }
        return work;
    }

    public String endedText() {
        String code = block ? "the block" : "the request";
        return code + " has ended, so " + xid + " takes no more work; wait for the work inside " + code
                + ", or run it with Treaty.outside";
    }

    public boolean hasEnded() {
        lock.lock();
        try {
            return ended;
        } finally {
            lock.unlock();
        }
    }

    /** Records a failure that the application may not see. */
    public void lose(String text, Throwable cause) {
        lock.lock();
        try {
            lost = lost == null ? new Problem(text, cause) : lost;
            progress.signalAll();
        } finally {
            lock.unlock();
        }
    }

    /**
     * Closes the scope, waits for its work, and returns null if all of it has succeeded. It ignores the calling
     * thread's own task. A block's scope ends under the same lock, so no work can start before the commit.
     *
     * @param streams whether to wait for callees' responses, which a streamed response may be relaying
     */
    public Problem settle(Duration limit, boolean streams) {
        Work own = Context.current().task();
        lock.lock();
        try {
            closed = true;
            long left = limit.toNanos();
            while (lost == null && unfinished(streams, own) != null && left > 0) {
                left = progress.awaitNanos(left);
            }
            Problem problem = lost != null ? lost : unfinished(streams, own);
            problem = problem != null ? problem : statementConflict();
            problem = problem != null ? problem
                    : dropped.open().stream().findFirst().map(each -> new Problem(DROPPED, each.error())).orElse(null);
            return problem != null || receipts.isAsked() ? problem : declined(); // an execution sends TX-Thrown instead
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            return new Problem("the wait for its work was interrupted", e);
        } finally {
            ended |= block;
            lock.unlock();
        }
    }

    private Problem unfinished(boolean streams, Work ignored) {
        return pending.stream().filter(work -> work != ignored && (streams || !work.stream)).findFirst()
                .map(work -> new Problem(work.state, null)).orElse(null);
    }

    public void addCallback(Callback callback) {
        lock.lock();
        try {
            if (ended) {
                throw new IllegalStateException(endedText());
            }
            callbacks.add(callback);
        } finally {
            lock.unlock();
        }
    }

    /** Ends the scope of a block or an execution, and returns its callbacks. */
    public List<Callback> end() {
        lock.lock();
        try {
            ended = true;
            return List.copyOf(callbacks);
        } finally {
            lock.unlock();
        }
    }

    /** A write, local transaction, call, task or nested block that the scope waits for. */
    public final class Work {
        private final String state;
        private volatile boolean stream;

        private Work(String state) {
            this.state = state;
        }

        /** Records that only the body of a callee's response is left. */
        public void stream() {
            stream = true;
        }

        /** Ends the work, with a null error if it has succeeded. Only the first call counts. */
        public void finish(Throwable error) {
            note(error);
            lock.lock();
            try {
                if (pending.remove(this) && error != null && closed) {
                    lose("work that was still in flight has failed", error);
                }
                progress.signalAll();
            } finally {
                lock.unlock();
            }
        }
    }
}

package treaty.internal;

import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Consumer;
import java.util.function.Predicate;
import treaty.Computation;

/**
 * What a thread is bound to. A new thread inherits nothing, because a pool would keep it for other requests.
 *
 * @param scope never null
 * @param coordinator that of the innermost block, or null
 * @param task the work that stands for this thread's task in the scope, or null
 */
public record Context(Scope scope, Coordinator coordinator, Scope.Work task) {
    public static final Context OUTSIDE = new Context(Scope.OUTSIDE, null, null);
    public static final Context PUBLIC = new Context(Scope.PUBLIC, null, null);
    /** Selects the threads that are outside global transactions unless they are bound. */
    public static final List<Predicate<Thread>> OUTSIDE_THREADS = new CopyOnWriteArrayList<>();

    private static final ThreadLocal<Context> BOUND = new ThreadLocal<>();
    private static final ThreadLocal<Context> ENCLOSING = new ThreadLocal<>();
    private static final Context DEFAULT = fromEnvironment();
    private static volatile Consumer<String> observer = xid -> { };

    private static Context fromEnvironment() {
        String xid = System.getenv("TREATY_XID");
        if (xid != null && !xid.isEmpty()) {
            return new Context(Scope.joined(xid), null, null);
        }
        return "yes".equals(System.getenv("TREATY_OUTSIDE")) ? PUBLIC : new Context(Scope.UNBOUND, null, null);
    }

    public static Context current() {
        Context bound = BOUND.get();
        if (bound != null) {
            return bound;
        }
        return DEFAULT.scope == Scope.UNBOUND
                && OUTSIDE_THREADS.stream().anyMatch(rule -> rule.test(Thread.currentThread())) ? PUBLIC : DEFAULT;
    }

    /** Sets the one function that each thread calls with its xid, or null, whenever it is bound. */
    public static void observeXids(Consumer<String> function) {
        observer = function;
    }

    /** Returns the context for a task on another thread. The scope waits until the caller finishes its `task`. */
    public Context forTask() {
        return new Context(scope, coordinator, scope.xid() == null ? null
                : scope.tryStart("a task is still running (start an independent one after the commit, or mark it @Outside)"));
    }

    /** Binds the thread, and returns its previous context, which the caller must bind again. */
    public Context bind() {
        Context previous = current();
        if (this == DEFAULT) {
            BOUND.remove();
        } else {
            BOUND.set(this);
        }
        observer.accept(scope.xid());
        return previous;
    }

    public <T, E extends Throwable> T call(Computation<T, E> code) throws E {
        Context previous = bind();
        try {
            return code.call();
        } finally {
            previous.bind();
        }
    }

    /** Runs code outside, and remembers which transaction waits for it. */
    public static <T, E extends Throwable> T callOutside(Computation<T, E> code) throws E {
        Context previous = ENCLOSING.get();
        Context current = current();
        ENCLOSING.set(current.scope.xid() != null ? current : previous);
        try {
            return OUTSIDE.call(code);
        } finally {
            ENCLOSING.set(previous);
        }
    }

    /** Returns the context around the thread's {@link #callOutside}, or null if that has no open transaction. */
    public static Context enclosing() {
        Context outer = ENCLOSING.get();
        return outer == null || current().scope != Scope.OUTSIDE || outer.scope.hasEnded() ? null : outer;
    }

    /** Runs code that the scope waits for, if `work` is not null. */
    public static <T, E extends Throwable> T asWork(Scope.Work work, Computation<T, E> code) throws E {
        if (work == null) {
            return code.call();
        }
        try {
            return code.call();
        } catch (Throwable error) {
            work.finish(error);
            throw error;
        } finally {
            work.finish(null);
        }
    }
}

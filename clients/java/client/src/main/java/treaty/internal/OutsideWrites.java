package treaty.internal;

/** Counts each thread's writes outside global transactions, so that a handler that ignores its xid can be reported. */
public final class OutsideWrites {
    private static final ThreadLocal<long[]> COUNT = ThreadLocal.withInitial(() -> new long[1]);

    private OutsideWrites() { }

    public static void add() {
        COUNT.get()[0]++;
    }

    public static long count() {
        return COUNT.get()[0];
    }
}

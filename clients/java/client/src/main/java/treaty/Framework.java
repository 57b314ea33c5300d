package treaty;

import java.util.List;

/** Connects blocks to a framework that keeps transactions or data of its own on the thread. The starter has one. */
public interface Framework {
    /** Runs all attempts of a block that begins a transaction. It may first set the thread's own state aside. */
    default <T, E extends Throwable> T aroundBlock(Computation<T, E> block) throws E {
        return block.call();
    }

    /** Is called before a block begins a transaction, and throws if the thread must not. */
    default void beforeBegin() { }

    /** Returns whether the thread is in a local transaction that can write, and can still roll back. */
    default boolean isInLocalTransaction() {
        return false;
    }

    /** Returns whether the test mode is on, and the thread is in a local transaction that belongs to the test. */
    default boolean isInTestTransaction() {
        return false;
    }

    /** Runs each attempt of an outermost block, so that it gets no data that its request has cached. */
    default <T, E extends Throwable> T aroundAttempt(Computation<T, E> attempt) throws E {
        return attempt.call();
    }

    /** Returns whether the status of the thread's request has been sent. */
    default boolean hasResponded() {
        return false;
    }

    /** Is called on the block's thread if its transaction has not committed, to forget data that it has cached. */
    default void afterFailure() { }

    /** Is called before a block's next attempt queues for a row, to return the thread's idle connections to their pools. */
    default void beforeQueue() { }

    /** Is called before a block that may repeat its code, with its {@link Block#arguments}. */
    default Snapshot beforeAttempts(List<Object> arguments) {
        return Snapshot.EMPTY;
    }

    /** The objects that the framework has loaded before a block. The block's code may still refer to them. */
    interface Snapshot {
        /** Has no objects. */
        Snapshot EMPTY = new Snapshot() { };

        /** Is called before each repeat of the code, to reset the objects. It throws if it cannot. */
        default void restore() { }

        /** Is called after a repeat has returned, and throws if it has written stale values of these objects. */
        default void requireNoLostUpdate() { }
    }
}

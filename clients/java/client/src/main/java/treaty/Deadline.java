package treaty;

import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import treaty.internal.Coordinator;
import treaty.jdbc.Hook;

/** The time limit of a participant's work. Work that exceeds it is interrupted, and loses its connection. */
final class Deadline {
    static final String HEADER = "TX-Timeout";

    private final long nanos;

    Deadline(Duration timeout) {
        nanos = System.nanoTime() + timeout.toNanos();
    }

    /** Returns the deadline that a request's header names, or null. */
    static Deadline of(String header) {
        return header == null || !header.matches("[1-9][0-9]{0,8}") ? null
                : new Deadline(Duration.ofMillis(Long.parseLong(header)));
    }

    Duration left() {
        return Duration.ofNanos(Math.max(0, nanos - System.nanoTime()));
    }

    /**
     * Runs the work of `op` on its connection. It throws Exceeded in place of any late result or failure.
     * `kill` ends that connection's statement from another one.
     */
    Object limit(String op, Connection connection, Runnable kill, Computation<Object, Exception> work)
            throws Exception {
        if (left().isZero()) {
            throw new Exceeded(op, null);
        }
        Object result;
        try {
            result = interrupting(() -> disconnect(connection, kill), work);
        } catch (Exception e) {
            throw left().isZero() ? new Exceeded(op, e) : e;
        }
        if (left().isZero()) {
            throw new Exceeded(op, null);
        }
        return result;
    }

    /** At the deadline, runs `atExpiry` and interrupts the work. Neither happens after this method has returned. */
    Object interrupting(Runnable atExpiry, Computation<Object, Exception> work) throws Exception {
        Thread worker = Thread.currentThread();
        var ended = new CountDownLatch(1);
        CompletableFuture<Boolean> expired = CompletableFuture.supplyAsync(() -> {
            try {
                if (ended.await(left().toNanos(), TimeUnit.NANOSECONDS)) {
                    return false;
                }
            } catch (InterruptedException e) {
                return false;
            }
            atExpiry.run();
            worker.interrupt();
            return true;
        }, Thread::startVirtualThread);
        try {
            return work.call();
        } finally {
            ended.countDown();
            if (expired.join()) {
                Thread.interrupted(); // the server's thread still has to respond
            }
        }
    }

    /** The abort makes the server roll back, and the close frees the place in the pool. */
    private static void disconnect(Connection connection, Runnable kill) {
        try {
            Hook.cancelStatement(connection);
        } catch (SQLException | RuntimeException e) {
            Coordinator.LOG.log(Level.WARNING, "cannot cancel a statement that has exceeded its timeout", e);
        }
        try {
            Hook.abort(connection);
        } catch (SQLException | RuntimeException e) {
            Coordinator.LOG.log(Level.WARNING, "cannot disconnect an operation that has exceeded its timeout", e);
            return;
        }
        try {
            connection.close();
        } catch (SQLException | RuntimeException ignored) {
            // a pool tries to roll the aborted connection back
        }
        // Last, and in its own thread, because it may need that place.
        Thread.startVirtualThread(() -> {
            try {
                kill.run();
            } catch (RuntimeException e) {
                Coordinator.LOG.log(Level.WARNING, "cannot cancel a statement that has exceeded its timeout", e);
            }
        });
    }

    /** Its text has none of the user's data, so operators may see it. */
    static final class Exceeded extends UnknownOutcomeException {
        private static final long serialVersionUID = 1L;

        Exceeded(String op, Throwable cause) {
            super(op + " has exceeded its timeout, and is rolled back", null, "Timeout", null, cause);
        }
    }
}

package treaty;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.ThreadLocalRandom;
import treaty.internal.Backoff;
import treaty.internal.Coordinator;
import treaty.internal.Coordinator.Request;
import treaty.internal.Json;
import treaty.internal.Scope;

/**
 * The queue of one block's attempts: after a lock conflict, the next attempt waits for the row at the coordinator. It
 * holds no database connection there, so the row's holder can always get one from the pool.
 */
final class RetryQueue {
    private static final Duration WAIT = Duration.ofSeconds(20);
    private static final int ROWS_MAX = 16;
    /** In the name of a row that its holder has inserted. */
    private static final String NEW_ROW = "/new_";

    private final Coordinator coordinator;
    private final Framework framework;
    private final List<String> rows = new ArrayList<>();
    private String previous;
    private boolean on = true;

    /** Rolls back a transaction whose code has not run. */
    static final class Failure extends RuntimeException {
        private static final long serialVersionUID = 1L;

        /** The note for the last conflict's exception, or null unless the transaction has timed out. */
        private final RolledBackException timeout;

        private Failure(RolledBackException timeout) {
            this.timeout = timeout;
        }

        RolledBackException timeout() {
            return timeout;
        }
    }

    RetryQueue(Coordinator coordinator, Framework framework) {
        this.coordinator = coordinator;
        this.framework = framework;
    }

    /** Returns whether the next attempt queues for this conflict's row, and so needs no backoff. */
    boolean noteConflict(Scope block, Throwable error) {
        block.note(error);
        previous = block.xid();
        if (block.conflictRow() == null || !block.queues()) {
            return false;
        }
        rows.add(block.conflictRow());
        if (rows.size() > ROWS_MAX) {
            rows.remove(0);
        }
        return true;
    }

    /** Returns once the block's code may run. After a Failure, the block's attempts wait in the database. */
    void takeTurn(Scope block, boolean isLast) {
        long began = System.nanoTime();
        while (on && !rows.isEmpty()) {
            framework.beforeQueue();
            try {
                coordinator.send(new Request("queueing", "transactions/{xid}/queue", block.xid(),
                        Json.object("rows", rows, "previous", previous, "wait_ms", WAIT)).waiting(WAIT).harmless());
                break;
            } catch (TreatyException e) {
                // After lock_conflict, the coordinator has no room for another long request.
                boolean asksAgain = "lock_timeout".equals(e.code()) || "lock_conflict".equals(e.code())
                        && Backoff.sleep(ThreadLocalRandom.current().nextLong(500, 1500));
                if (!asksAgain) {
                    throw fail(block.xid(), e, (System.nanoTime() - began) / 1e9);
                }
            }
        }
        // A reader that has met two new rows would meet another each time, so it waits in the database.
        block.setQueues(on && !isLast && rows.stream().filter(row -> row.contains(NEW_ROW)).count() < 2);
    }

    private Failure fail(String xid, TreatyException error, double seconds) {
        on = false;
        if (error instanceof RolledBackException && hasTimedOut(xid)) {
            String row = rows.getLast();
            return new Failure(new RolledBackException(String.format(Locale.ROOT, "retry gave up, because %s timed out"
                    + " after %.1f s in the queue for the row %s; raise the transaction's timeout,"
                    + " unless `treaty lock blockers` shows a stuck holder", xid, seconds,
                    row.substring(0, row.lastIndexOf('@'))), xid, error.code(), null));
        } else if (!Thread.currentThread().isInterrupted()) {
            Coordinator.LOG.log(Level.WARNING, error.getMessage() + "; retry waits in the database instead");
        }
        return new Failure(null);
    }

    private boolean hasTimedOut(String xid) {
        try {
            return Json.text(coordinator.send(Treaty.stateRequest(xid)), "status").contains("Timeout");
        } catch (TreatyException unknown) {
            return false;
        }
    }
}

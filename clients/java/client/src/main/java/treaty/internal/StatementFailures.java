package treaty.internal;

import java.util.Arrays;
import java.util.List;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Stream;

/** Lock conflicts or refusals that a scope has met. Only a later success of the same statement overcomes one. */
final class StatementFailures {
    private final AtomicReference<List<Failure>> open = new AtomicReference<>(List.of());

    /** The statement is its texts and values, or null if those cannot be compared. */
    record Failure(Object[] statement, Throwable error) { }

    /** Returns a snapshot. */
    List<Failure> open() {
        return open.get();
    }

    /** Replaces the statement's earlier failure, and one that was added for a cause of this error. */
    void add(Object[] statement, Throwable error) {
        open.updateAndGet(old -> Stream.concat(old.stream().filter(each -> each.statement() == null
                ? each.error() != error && each.error() != error.getCause()
                : !Arrays.deepEquals(each.statement(), statement)), Stream.of(new Failure(statement, error))).toList());
    }

    /** Forgets the failure of a statement that has succeeded, if the snapshot from its start has one. */
    void overcome(Object[] statement, List<Failure> atStart) {
        if (statement != null) {
            open.updateAndGet(old -> old.stream()
                    .filter(each -> !atStart.contains(each) || !Arrays.deepEquals(each.statement(), statement)).toList());
        }
    }
}

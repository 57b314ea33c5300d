package treaty.internal;

import java.util.Arrays;
import java.util.List;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Stream;

/** The lock conflicts that a scope's statements have met. Only a later success of the same statement overcomes one. */
final class StatementConflicts {
    private final AtomicReference<List<Conflict>> open = new AtomicReference<>(List.of());

    /** The statement is its texts and values, or null if those cannot be compared. */
    record Conflict(Object[] statement, Throwable error) { }

    /** Returns a snapshot. */
    List<Conflict> open() {
        return open.get();
    }

    void add(Object[] statement, Throwable error) {
        open.updateAndGet(old -> Stream.concat(old.stream().filter(each -> !Arrays.deepEquals(each.statement(), statement)),
                Stream.of(new Conflict(statement, error))).toList());
    }

    /** Forgets the conflict of a statement that has succeeded, if the snapshot from its start has one. */
    void overcome(Object[] statement, List<Conflict> atStart) {
        if (statement != null) {
            open.updateAndGet(old -> old.stream()
                    .filter(each -> !atStart.contains(each) || !Arrays.deepEquals(each.statement(), statement)).toList());
        }
    }
}

package treaty.jdbc;

import java.sql.SQLException;
import treaty.internal.Context;
import treaty.internal.Scope;

/**
 * Stands in for a checkout's {@link Session} in the test mode. It sends nothing, and only makes a block wait for its own
 * local transaction once that has written. A fixture's transaction has begun before the block.
 */
final class TestModeSession {
    /** The scope in which the local transaction began, or null between two. */
    private Scope owner;
    private Scope.Work open;

    /** Records that a local transaction begins in the thread's scope. */
    void begin() {
        end(null);
        owner = Context.current().scope();
    }

    /** Records the end of the local transaction. The error is null after a commit. */
    void end(SQLException error) {
        if (open != null) {
            open.finish(error);
        }
        open = null;
        owner = null;
    }

    /** Records a statement that has succeeded. */
    void note(SqlText text, boolean isAutoCommit, Object result) {
        if (text.kind() == SqlText.Kind.COMMIT || text.kind() == SqlText.Kind.ROLLBACK) {
            end(text.kind() == SqlText.Kind.COMMIT ? null : new SQLException("a local transaction was rolled back"));
        } else if (owner == null && (!isAutoCommit || text.kind() == SqlText.Kind.BEGIN)) {
            begin();
        }
        if (open == null && owner != null && owner.awaitsTestTransactions() && text.writes()
                && Session.mayHaveChanged(result)) {
            open = owner.tryStart(Session.STILL_OPEN);
        }
    }
}

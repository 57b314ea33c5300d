package treaty.internal;

import java.sql.SQLException;
import treaty.Computation;

/** Tells a hook that a statement is the barrier's or Once's own, which need not wait for undecided rows. */
public final class OwnSql {
    private static final ScopedValue<Boolean> RUNNING = ScopedValue.newInstance();

    private OwnSql() { }

    public static <T> T call(Computation<T, SQLException> statement) throws SQLException {
        return ScopedValue.where(RUNNING, true).call(statement::call);
    }

    public static boolean isRunning() {
        return RUNNING.isBound();
    }
}

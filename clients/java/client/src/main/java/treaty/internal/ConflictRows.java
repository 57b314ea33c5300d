package treaty.internal;

import java.sql.SQLException;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.postgresql.util.PSQLException;

/** Finds the name by which the coordinator queues for the row of a lock conflict. */
public final class ConflictRows {
    private static final Pattern ROW = Pattern.compile("(?=.*@)[!-~]{1,300}");
    private static final Pattern MYSQL_ROW = Pattern.compile(" \\[row (\\S+)]");
    private static final int CAUSES_MAX = 100;

    private ConflictRows() { }

    static boolean isRow(String text) {
        return text != null && ROW.matcher(text).matches();
    }

    /** Returns the row that capture or the proxy names in the error or one of its causes, or null. */
    static String of(Throwable error) {
        return Stream.iterate(error, Objects::nonNull, Throwable::getCause).limit(CAUSES_MAX)
                .map(cause -> cause instanceof SQLException e ? named(e) : null)
                .filter(ConflictRows::isRow).findFirst().orElse(null);
    }

    private static String named(SQLException error) {
        if (error.getErrorCode() == 1213 || error.getErrorCode() == 1205) {
            Matcher matcher = MYSQL_ROW.matcher(String.valueOf(error.getMessage()));
            return matcher.find() ? matcher.group(1) : null;
        }
        return "40001".equals(error.getSQLState()) && isOfPgJdbc(error) || isNowaitError(error)
                ? PgJdbc.constraint(error) : null;
    }

    /** Returns whether it is capture's 55P03 for NOWAIT. That of a lock_timeout is no conflict. */
    public static boolean isNowaitError(SQLException error) {
        return "55P03".equals(error.getSQLState()) && isOfPgJdbc(error)
                && "NOWAIT does not wait for the holder.".equals(PgJdbc.hint(error));
    }

    private static boolean isOfPgJdbc(SQLException error) {
        return error.getClass().getName().startsWith("org.postgresql.");
    }

    /** Is loaded only for an error of that driver, which an application may lack. */
    private static final class PgJdbc {
        static String constraint(SQLException error) {
            return error instanceof PSQLException e && e.getServerErrorMessage() != null
                    ? e.getServerErrorMessage().getConstraint() : null;
        }

        static String hint(SQLException error) {
            return error instanceof PSQLException e && e.getServerErrorMessage() != null
                    ? e.getServerErrorMessage().getHint() : null;
        }
    }
}

package treaty.jdbc;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.Map;
import org.postgresql.core.BaseConnection;
import org.postgresql.core.Parser;
import org.postgresql.core.TransactionState;
import org.postgresql.jdbc.AutoSave;
import org.postgresql.jdbc.PreferQueryMode;
import org.postgresql.util.PSQLException;
import org.postgresql.util.ServerErrorMessage;
import treaty.internal.Json;

/** What pgJDBC knows about a connection. Only this class and {@link CopyErrors} need that driver. */
final class Postgres {
    private final BaseConnection driver;

    Postgres(Connection connection) throws SQLException {
        driver = connection.unwrap(BaseConnection.class);
        // These are internals of the driver. Linking them now keeps a LinkageError out of a local transaction.
        isIdle();
        isAborted();
        backslashesEscape();
    }

    static void cancelStatement(Connection connection) throws SQLException {
        if (connection.isWrapperFor(BaseConnection.class)) {
            connection.unwrap(BaseConnection.class).cancelQuery();
        }
    }

    static void abort(Connection connection) throws SQLException {
        connection.unwrap(BaseConnection.class).getQueryExecutor().abort();
    }

    boolean isIdle() {
        return driver.getTransactionState() == TransactionState.IDLE;
    }

    /** An error has aborted the local transaction. */
    boolean isAborted() {
        return driver.getTransactionState() == TransactionState.FAILED;
    }

    boolean backslashesEscape() {
        return !driver.getStandardConformingStrings();
    }

    /** The driver puts a prepared statement's values into its text. */
    boolean inlinesValues() {
        return driver.getPreferQueryMode() == PreferQueryMode.SIMPLE;
    }

    /** The driver sets a savepoint before each statement, and rolls back to it after an error. */
    boolean autosaves() {
        return driver.getAutosave() == AutoSave.ALWAYS;
    }

    /** Replaces JDBC's escapes, such as {d '2020-01-02'}, as the driver does. */
    String withoutEscapes(String sql) throws SQLException {
        return Parser.replaceProcessing(sql, true, driver.getStandardConformingStrings());
    }

    /** The driver chooses the size of each fetch itself. */
    boolean adaptsFetchSize() {
        return driver.getAdaptiveFetch();
    }

    /** Returns the server's error for after_error(), or null if it is the driver's own. A batch has it in its chain. */
    static Map<String, Object> fieldsOf(SQLException error) {
        for (Throwable link : error) {
            if (link instanceof PSQLException e && e.getServerErrorMessage() != null) {
                ServerErrorMessage message = e.getServerErrorMessage();
                return Json.object("state", message.getSQLState(), "schema", message.getSchema(),
                        "table", message.getTable(), "constraint", message.getConstraint(),
                        "detail", message.getDetail(), "context", message.getWhere(),
                        "message", message.getMessage()); // the driver names the last error as the cause of a 25P02
            }
        }
        return null;
    }

    /** Capture says so after a conflict with a transaction that has rolled back, or after a short wait. */
    static boolean mayRepeat(SQLException error) {
        return error instanceof PSQLException e && e.getServerErrorMessage() != null
                && "Repeating the local transaction can succeed.".equals(e.getServerErrorMessage().getHint());
    }
}

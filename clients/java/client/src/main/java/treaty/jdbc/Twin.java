package treaty.jdbc;

import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Set;

/**
 * Runs another text in place of a PreparedStatement's own, with the same options and parameters. Until the next
 * execution, it answers the application's questions about the result.
 */
final class Twin {
    private static final Set<String> ABOUT_RESULT = Set.of("getResultSet", "getUpdateCount", "getLargeUpdateCount",
            "getMoreResults", "getWarnings", "clearWarnings", "getGeneratedKeys", "getMetaData", "cancel");
    /** After any of these, a twin would behave otherwise. */
    private static final Set<String> UNCOPIED = Set.of("closeOnCompletion", "unwrap", "close");

    private final Connection connection;
    private final Statement original;
    /** The application's call of prepareStatement(). */
    private final Method prepare;
    private final Object[] options;
    /** Its calls of the setters that every Statement has. */
    private final Map<Method, Object[]> settings = new LinkedHashMap<>();
    private boolean isPossible;
    private boolean originalHasRun;
    /** Volatile for cancel(). */
    private volatile PreparedStatement active;

    Twin(Connection connection, Statement original, Method prepare, Object[] options) {
        this.connection = connection;
        this.original = original;
        this.prepare = prepare;
        this.options = options;
        // The driver finds an updatable result's table in the text.
        isPossible = options.length < 3 || options[2].equals(ResultSet.CONCUR_READ_ONLY);
    }

    boolean isPossible() {
        return isPossible;
    }

    boolean returnsKeys() {
        return options.length == 2 && !Integer.valueOf(Statement.NO_GENERATED_KEYS).equals(options[1]);
    }

    /** Returns the statement that has the last execution's results. */
    Statement current() {
        Statement statement = active;
        return statement != null ? statement : original;
    }

    /** Makes a call of the application that is no execution. */
    Object forward(Method method, Object[] arguments) throws SQLException {
        String name = method.getName();
        if (ABOUT_RESULT.contains(name)) {
            return Forwarder.forward(current(), method, arguments);
        }
        isPossible &= !UNCOPIED.contains(name);
        Object result = Forwarder.forward(original, method, arguments);
        if (name.equals("close")) {
            drop();
        } else if (name.equals("closeOnCompletion") && active != null) {
            active.closeOnCompletion();
        } else if (method.getDeclaringClass() == Statement.class && name.startsWith("set")) {
            settings.remove(method); // the order matters for setMaxRows() and setLargeMaxRows()
            settings.put(method, arguments);
        }
        return result;
    }

    /** Precedes each execution of the original. */
    void yieldToOriginal() throws SQLException {
        drop();
        originalHasRun = true;
    }

    private void drop() throws SQLException {
        PreparedStatement statement = active;
        active = null;
        if (statement != null) {
            statement.close();
        }
    }

    /** Closes the last results, as an execution does, and prepares the text. */
    PreparedStatement prepare(String sql) throws SQLException {
        drop();
        if (originalHasRun) {
            original.getMoreResults(Statement.CLOSE_ALL_RESULTS);
            originalHasRun = false;
        }
        Object[] arguments = options.clone();
        arguments[0] = sql;
        var statement = (PreparedStatement) Forwarder.forward(connection, prepare, arguments);
        active = statement;
        for (var setting : settings.entrySet()) {
            Forwarder.forward(statement, setting.getKey(), setting.getValue());
        }
        return statement;
    }
}

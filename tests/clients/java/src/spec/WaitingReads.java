package spec;

import com.zaxxer.hikari.HikariDataSource;
import java.io.StringReader;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.DataSource;
import org.postgresql.PGConnection;
import org.postgresql.util.PGobject;
import service.Pools;
import treaty.ConflictException;
import treaty.Treaty;

/** Each way in which JDBC takes a parameter, with reads that wait. A holder has deleted one of two rows. */
public final class WaitingReads {
    private static final String HELD = "java's \\ held \u00e9";
    private static final String FREE = "java-free";
    private static final String READ = "SELECT n FROM items WHERE id = ?";
    private static final String WRITE = "UPDATE items SET n = n + 1 WHERE id = ?";
    private static final boolean NATIVE = "yes".equals(System.getenv("CAPTURE_NATIVE"));
    /** Of a call without a plan, beside the holder. The extension's hook needs none. */
    private static final String WIDENED = NATIVE ? "1" : "40001";
    private static final Treaty CLIENT = Treaty.builder().build();

    /** Returns the number of rows that it has found. */
    private interface Use {
        int run(Connection connection, String id) throws SQLException;
    }

    private static final Map<String, Use> WITH_PLAN = Map.of(
            "a statement that the server has prepared", (connection, id) -> {
                PreparedStatement read = connection.prepareStatement(READ);
                for (int i = 0; i < 12; i++) {
                    count(with(read, FREE).executeQuery());
                }
                return count(with(read, id).executeQuery());
            },
            "an array, and a fetch size", (connection, id) -> {
                PreparedStatement read = connection.prepareStatement("SELECT n FROM items WHERE id = ANY (?); -- end");
                read.setFetchSize(1);
                with(read, connection.createArrayOf("text", new String[] {id})).execute();
                return count(read.getResultSet());
            },
            "generated keys", (connection, id) -> {
                PreparedStatement write = connection.prepareStatement(WRITE, Statement.RETURN_GENERATED_KEYS);
                with(write, id).executeUpdate();
                return count(write.getGeneratedKeys());
            },
            "a batch of texts", (connection, id) -> {
                Statement write = connection.createStatement();
                write.addBatch(WRITE.replace("?", "'none'"));
                write.addBatch(WRITE.replace("?", "$$" + id + "$$"));
                return write.executeBatch()[1];
            },
            "a batch that reuses its value", (connection, id) -> batch(connection, id, 2));
    private static final Map<String, Use> WITHOUT_PLAN = Map.of(
            "a long batch", (connection, id) -> batch(connection, id, 101),
            "a batch that sets the search_path", (connection, id) -> batchAfter(connection, "SET LOCAL search_path = public"),
            "a batch that calls set_config()", (connection, id) -> batchAfter(connection,
                    "INSERT INTO public.items VALUES ('java-' || Set_Config('search_path', 'public', true))"),
            "a batch that creates what it uses", (connection, id) ->
                    batchAfter(connection, "CREATE TEMP VIEW items AS TABLE public.items"),
            "a stream", (connection, id) -> {
                PreparedStatement read = connection.prepareStatement(READ);
                read.setCharacterStream(1, new StringReader(id));
                try {
                    return count(read.executeQuery());
                } finally {
                    same("rows after a failed wait", read.getResultSet() != null && read.getResultSet().next(), false);
                }
            });

    private static final Use UNWRAPPED = (connection, id) ->
            count(with(((Connection) connection.unwrap(PGConnection.class)).prepareStatement(READ), id).executeQuery());

    private WaitingReads() { }

    public static void main(String[] arguments) throws SQLException {
        try (HikariDataSource pool = Pools.of("POSTGRESQL_DIRECT_URL", 2)) {
            DataSource db = CLIENT.hook(pool);
            for (String id : List.of(HELD, FREE)) {
                Treaty.outside(() -> update(db, "INSERT INTO items VALUES (?, 0)", id));
            }
            WITHOUT_PLAN.forEach((name, use) -> same(name, outcome(db, use, FREE), "1"));
            same("unwrap", outcome(db, UNWRAPPED, FREE), NATIVE ? "1" : "0A000");
            aFallbackThatRollsBackHidesNoConflict(db);
            CLIENT.transaction("holder").run(() -> {
                update(db, "DELETE FROM items WHERE id = ?", HELD);
                WITH_PLAN.forEach((name, use) ->
                        same(name, List.of(outcome(db, use, FREE), outcome(db, use, HELD)), List.of("1", "40001")));
                WITHOUT_PLAN.forEach((name, use) -> same(name, outcome(db, use, FREE), WIDENED));
                same("unwrap", outcome(db, UNWRAPPED, HELD), NATIVE ? "40001" : "0A000");
                aConflictOfALaterFetchIsNoted(db);
                aCallWidensItsBatch(db);
            });
        }
        WaitingErrors.run();
        if (!NATIVE) {
            CompiledProbes.run();
            Gates.run();
        }
        System.out.println("ok reads that wait");
    }

    /** The extension's hook finds the held row only when the subquery reaches it. */
    private static void aConflictOfALaterFetchIsNoted(DataSource db) {
        try {
            CLIENT.transaction("swallows").requiresNew(true).run(() -> {
                try (Connection connection = db.getConnection()) {
                    connection.setAutoCommit(false);
                    connection.createStatement().execute("SET LOCAL treaty.lock_wait = 0");
                    PreparedStatement read = connection.prepareStatement(
                            "SELECT (SELECT n FROM items WHERE id = name) FROM unnest(?) name");
                    read.setFetchSize(1);
                    count(with(read, connection.createArrayOf("text", new String[] {FREE, FREE, HELD})).executeQuery());
                } catch (SQLException e) {
                    same("the fetch", e.getSQLState(), "40001");
                }
            });
        } catch (ConflictException expected) {
            return;
        }
        throw new AssertionError("the block has committed after a swallowed conflict");
    }

    private static void aCallWidensItsBatch(DataSource db) {
        Use afterCall = (connection, id) -> {
            Statement write = connection.createStatement();
            write.addBatch("DO 'BEGIN END'");
            write.addBatch(WRITE.replace("?", "'" + id + "'"));
            return write.executeBatch()[1];
        };
        same("after a call", outcome(db, afterCall, FREE), WIDENED);
    }

    /** Returns the row count or the SQLSTATE, in a transaction that fails instead of waiting. */
    private static String outcome(DataSource db, Use use, String id) {
        try {
            return CLIENT.transaction("reader").requiresNew(true).call(() -> {
                CLIENT.setRollbackOnly();
                try (Connection connection = db.getConnection()) {
                    connection.setAutoCommit(false);
                    connection.createStatement().execute("SET LOCAL treaty.lock_wait = 0");
                    return String.valueOf(use.run(connection, id));
                }
            });
        } catch (SQLException e) {
            return e.getSQLState();
        } catch (ConflictException e) {
            return ((SQLException) e.getCause()).getSQLState();
        }
    }

    private static void aFallbackThatRollsBackHidesNoConflict(DataSource db) {
        var attempts = new AtomicInteger();
        same("the second attempt's result", CLIENT.transaction("fallback").requiresNew(true).attempts(2).call(() -> {
            try (Connection connection = db.getConnection()) {
                connection.createStatement().execute(
                        attempts.incrementAndGet() == 1 ? "DO 'BEGIN RAISE serialization_failure; END'" : "SELECT 1");
                return "done";
            } catch (SQLException e) {
                CLIENT.setRollbackOnly();
                return "sorry";
            }
        }), "done");
    }

    private static int batch(Connection connection, String first, int size) throws SQLException {
        PreparedStatement write = connection.prepareStatement(WRITE);
        var value = new PGobject();
        value.setType("text");
        for (int i = 0; i < size; i++) {
            value.setValue(i == 0 ? first : "none");
            with(write, value).addBatch();
        }
        return write.executeBatch()[0];
    }

    /** The batch's second statement finds its table only once the first has run. */
    private static int batchAfter(Connection connection, String first) throws SQLException {
        Statement write = connection.createStatement();
        write.execute("SET LOCAL search_path = pg_catalog");
        write.addBatch(first);
        write.addBatch(WRITE.replace("?", "'" + FREE + "'"));
        return write.executeBatch()[1];
    }

    private static void update(DataSource db, String sql, String id) throws SQLException {
        try (Connection connection = db.getConnection()) {
            with(connection.prepareStatement(sql), id).executeUpdate();
        }
    }

    private static PreparedStatement with(PreparedStatement statement, Object value) throws SQLException {
        statement.setObject(1, value);
        return statement;
    }

    static int count(ResultSet rows) throws SQLException {
        int count = 0;
        while (rows.next()) {
            count++;
        }
        return count;
    }

    static void same(String name, Object got, Object expected) {
        if (!got.equals(expected)) {
            throw new AssertionError(name + ": got " + got + ", expected " + expected);
        }
    }
}

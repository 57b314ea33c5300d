package spec;

import static spec.WaitingReads.same;

import com.zaxxer.hikari.HikariDataSource;
import java.io.IOException;
import java.io.StringReader;
import java.io.UncheckedIOException;
import java.sql.BatchUpdateException;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import javax.sql.DataSource;
import org.postgresql.PGConnection;
import org.postgresql.copy.CopyManager;
import org.postgresql.core.BaseConnection;
import org.postgresql.jdbc.PgConnection;
import org.postgresql.util.PSQLException;
import service.Pools;
import treaty.ConflictException;
import treaty.Treaty;

/** Errors that wait, with JDBC's savepoints and batches, and each of pgJDBC's ways to set savepoints itself. */
final class WaitingErrors {
    private static final Treaty CLIENT = Treaty.builder().build();

    private final DataSource db;
    private final String mode;
    private final String prefix = UUID.randomUUID().toString();
    private int renames;

    private interface Work {
        void run(Connection connection) throws SQLException;
    }

    private WaitingErrors(DataSource db, String mode) {
        this.db = db;
        this.mode = mode;
    }

    static void run() throws SQLException {
        for (String mode : List.of("never", "conservative", "always", "always, with cleanup")) {
            try (HikariDataSource pool = Pools.of("POSTGRESQL_DIRECT_URL", 2)) {
                pool.addDataSourceProperty("autosave", mode.split(",")[0]);
                pool.addDataSourceProperty("cleanupSavepoints", String.valueOf(mode.contains("cleanup")));
                pool.addDataSourceProperty("options", "-c treaty.lock_wait=1ms");
                var test = new WaitingErrors(CLIENT.hook(pool), mode);
                test.anErrorStands();
                test.anUndecidedDuplicateIsAConflict();
                test.anUnseenSavepointSurvivesAnError();
                test.theErrorOfACopyWaits();
            }
        }
    }

    private void anErrorStands() throws SQLException {
        CLIENT.transaction("stands").run(() -> {
            try (Connection connection = db.getConnection()) {
                connection.setAutoCommit(false);
                insert(connection, "a");
                if (mode.startsWith("always")) {
                    same(mode, failure(connection, "a"), "23505");
                } else {
                    Savepoint outer = connection.setSavepoint();
                    insert(connection, "b");
                    Savepoint inner = connection.setSavepoint("Inner");
                    insert(connection, "lost");
                    connection.releaseSavepoint(connection.setSavepoint());
                    same(mode, List.of(failure(connection, "a"), failure(connection, "new")), List.of("23505", "25P02"));
                    connection.rollback(inner);
                    same(mode, failure(connection, "b"), "23505");
                    connection.rollback(outer);
                }
                insert(connection, "c");
                connection.commit();
            }
        });
        var rows = new ArrayList<String>();
        Treaty.outside(() -> {
            try (Connection connection = db.getConnection(); Statement read = connection.createStatement()) {
                ResultSet ids = read.executeQuery("SELECT id FROM items WHERE id LIKE '" + prefix + "%' ORDER BY id");
                while (ids.next()) {
                    rows.add(ids.getString(1).substring(prefix.length()));
                }
            }
        });
        same(mode, rows, List.of("a", "c"));
    }

    private void anUndecidedDuplicateIsAConflict() throws SQLException {
        CLIENT.transaction("holder").run(() -> {
            try (Connection connection = db.getConnection()) {
                insert(connection, "held");
            }
            for (String local : List.of("auto", "explicit", "savepoint", "unusual savepoint", "unwrapped")) {
                same(mode + ", " + local, List.of(rename(local, "held"), rename(local, "c")), List.of("40001", "23505"));
            }
            same(mode, List.of(failFurtherFetch("held"), failFurtherFetch("c")),
                    mode.startsWith("always") ? List.of("0A000", "0A000") : List.of("40001", "23505"));
            same(mode, divideInBatch(), "40001");
            same(mode, stateOf(connection -> {
                connection.setAutoCommit(false);
                connection.unwrap(PgConnection.class);
            }), "0A000");
        });
    }

    /** A row in renames gives the item ID-old that id, so no trigger waits for the duplicate first. */
    private void theErrorOfACopyWaits() throws SQLException {
        for (boolean ownManager : List.of(false, true)) {
            String id = "copied " + ownManager;
            CLIENT.transaction("holder").run(() -> {
                try (Connection connection = db.getConnection()) {
                    insert(connection, id);
                }
                same(mode, List.of(copy(ownManager, id), copy(ownManager, "c"), copy(ownManager, "free " + id)),
                        mode.startsWith("always") ? List.of("0A000", "0A000", "no error") : List.of("40001", "23505", "no error"));
            });
        }
    }

    private String copy(boolean ownManager, String id) throws SQLException {
        return stateOf(connection -> {
            insert(connection, id + "-old");
            connection.setAutoCommit(false);
            CopyManager manager = ownManager ? new CopyManager(unwrap(connection, BaseConnection.class))
                    : unwrap(connection, PGConnection.class).getCopyAPI();
            try {
                same(mode, manager.copyIn("COPY renames FROM STDIN", new StringReader(prefix + id + "\n")), 1L);
            } catch (IOException e) {
                throw new UncheckedIOException(e);
            }
            connection.rollback();
        });
    }

    /** The application sets a savepoint behind the hook's back, between two statements that the hook sees. */
    private void anUnseenSavepointSurvivesAnError() throws SQLException {
        if (mode.startsWith("always")) { // the driver undoes the statement, and its cleanup releases any savepoint
            return;
        }
        CLIENT.transaction("unseen").run(() -> {
            try (Connection connection = db.getConnection()) {
                connection.setAutoCommit(false);
                Connection driver = unwrap(connection, PgConnection.class);
                insert(connection, "kept");
                Savepoint unseen = driver.setSavepoint();
                insert(connection, "undone");
                same(mode, failure(connection, "kept"), "23505");
                driver.rollback(unseen);
                same(mode, List.of(failure(connection, "undone"), failure(connection, "kept")), List.of("no error", "23505"));
                connection.rollback();
            }
        });
    }

    /** Without the extension, unwrap() is refused while reads wait. */
    private static <T> T unwrap(Connection connection, Class<T> type) throws SQLException {
        try (Statement set = connection.createStatement()) {
            set.execute("SET LOCAL treaty.reads = 'undecided'");
            T driver = connection.unwrap(type);
            set.execute("SET LOCAL treaty.reads = 'wait'");
            return driver;
        }
    }

    /** The third row inserts a duplicate. */
    private String failFurtherFetch(String id) throws SQLException {
        String from = "-" + ++renames;
        return stateOf(connection -> {
            insert(connection, from);
            connection.setAutoCommit(false);
            PreparedStatement read = connection.prepareStatement(
                    "SELECT CASE WHEN i = 3 THEN rename_item(?, ?) END FROM generate_series(1, 3) i");
            read.setFetchSize(1);
            read.setString(1, prefix + from);
            read.setString(2, prefix + id);
            ResultSet rows = read.executeQuery();
            read.clearParameters();
            same(mode, List.of(rows.next(), rows.next()), List.of(true, true));
            rows.next();
        });
    }

    /** The holder's row has n = 0. No comment may hide the next text from capture, and no character spoil its JSON. */
    private String divideInBatch() throws SQLException {
        return stateOf(connection -> {
            connection.setAutoCommit(false);
            Statement batch = connection.createStatement();
            batch.addBatch("INSERT INTO quiet VALUES ('" + prefix + "') -- ? \ud800");
            batch.addBatch("INSERT INTO items VALUES ('" + prefix + "held') ON CONFLICT (id) DO UPDATE SET n = 10 / items.n");
            batch.executeBatch();
        });
    }

    private String stateOf(Work work) throws SQLException {
        try {
            CLIENT.transaction("rival").requiresNew(true).run(() -> {
                try (Connection connection = db.getConnection()) {
                    work.run(connection);
                }
            });
            return "no error";
        } catch (SQLException e) {
            return e.getSQLState();
        } catch (ConflictException e) {
            return ((SQLException) e.getCause()).getSQLState();
        }
    }

    private String rename(String local, String to) throws SQLException {
        String from = "-" + ++renames;
        try {
            return CLIENT.transaction("rival").requiresNew(true).call(() -> {
                try (Connection connection = db.getConnection()) {
                    insert(connection, from);
                    connection.setAutoCommit(local.equals("auto"));
                    if (local.equals("savepoint") && !mode.contains("cleanup")) { // which releases the application's too
                        connection.setSavepoint();
                        connection.releaseSavepoint(connection.setSavepoint());
                    } else if (local.equals("unusual savepoint")) {
                        connection.setSavepoint("é");
                    } else if (local.equals("unwrapped")) {
                        unwrap(connection, PgConnection.class);
                    }
                    PreparedStatement batch = connection.prepareStatement("UPDATE items SET id = ? WHERE id = ?");
                    for (String id : List.of("none", from)) {
                        batch.setString(1, prefix + to);
                        batch.setString(2, prefix + id);
                        batch.addBatch();
                    }
                    batch.executeBatch();
                    return "no error";
                }
            });
        } catch (BatchUpdateException e) {
            same(mode, ((PSQLException) e.getNextException()).getServerErrorMessage().getTable(), "items");
            return e.getSQLState();
        } catch (ConflictException e) {
            return ((SQLException) e.getCause()).getSQLState();
        }
    }

    private String failure(Connection connection, String id) {
        try {
            insert(connection, id);
            return "no error";
        } catch (SQLException e) {
            return e.getSQLState();
        }
    }

    private void insert(Connection connection, String id) throws SQLException {
        try (Statement write = connection.createStatement()) {
            write.execute("INSERT INTO items (id) VALUES ('" + prefix + id + "')");
        }
    }
}

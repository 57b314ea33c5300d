package spec;

import static spec.WaitingReads.same;

import com.zaxxer.hikari.HikariDataSource;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import service.Pools;
import treaty.Computation;
import treaty.Treaty;

/** A gated statement, and one that carries the join, answer as the application's own statement does. */
record Gates(Connection admin, Connection connection) {
    private static final Treaty CLIENT = Treaty.builder().build();
    /** The fourth use of a text is the first with its gate. */
    private static final int USES = 5;
    private static final String IS_GATED = "current_query() LIKE '%treaty' || '_at.%'";

    static void run() throws SQLException {
        try (HikariDataSource admins = Pools.of("POSTGRESQL_ADMIN_URL", 1);
                HikariDataSource pool = Pools.of("POSTGRESQL_DIRECT_URL", 1)) {
            new Gates(admins.getConnection(), CLIENT.hook(pool).getConnection()).checkAll();
        }
    }

    private void checkAll() throws SQLException {
        migrate("CREATE TABLE turnstile (id int PRIMARY KEY, n int, seen boolean); CREATE TABLE fired (n int);"
                + " INSERT INTO turnstile VALUES (1, 0), (2, 0), (3, 0)");
        for (boolean autocommit : List.of(true, false)) {
            connection.setAutoCommit(autocommit);
            checkReads();
            checkWrites();
        }
        checkNewTrigger();
        checkAnotherJoin();
        connection.setAutoCommit(true);
        migrate("DROP TABLE turnstile, fired; DROP FUNCTION fire");
    }

    private void checkReads() throws SQLException {
        String text = "SELECT id, id, " + IS_GATED + " FROM turnstile WHERE id >= ? ORDER BY 1 DESC -- the end";
        PreparedStatement read = connection.prepareStatement(text, ResultSet.TYPE_SCROLL_INSENSITIVE, ResultSet.CONCUR_READ_ONLY);
        read.setMaxRows(2);
        read.setInt(1, 1);
        same("a read with options", inBlocks(() -> {
            ResultSet rows = read.execute() ? read.getResultSet() : null;
            return List.of(rows.last(), rows.getRow(), rows.getInt(2), rows.getBoolean(3), read.getMetaData().getTableName(1),
                    read.getMoreResults(), read.getUpdateCount(), rows.isClosed());
        }), List.of(true, 2, 2, true, "turnstile", false, -1, true));
        read.setInt(1, 4);
        same("an empty result", inBlocks(() -> read.executeQuery().next()), false);
        same("a plain Statement", inBlocks(() -> first(connection.createStatement()
                .executeQuery("SELECT " + IS_GATED + " FROM turnstile WHERE id = 1"))), "t");
        PreparedStatement updatable = connection.prepareStatement("SELECT id, n FROM turnstile WHERE id = 3",
                ResultSet.TYPE_FORWARD_ONLY, ResultSet.CONCUR_UPDATABLE);
        inBlocks(() -> {
            ResultSet rows = updatable.executeQuery();
            rows.next();
            rows.refreshRow();
            return null;
        });
    }

    private void checkWrites() throws SQLException {
        admin.createStatement().execute("UPDATE turnstile SET n = 0, seen = false");
        PreparedStatement keyed = connection.prepareStatement("UPDATE turnstile SET n = n + ?, seen = " + IS_GATED + " WHERE id = ?",
                new String[] {"n", "seen"});
        keyed.setInt(1, 1);
        keyed.setInt(2, 1);
        same("generated keys", inBlocks(() -> {
            int count = keyed.executeUpdate();
            ResultSet keys = keyed.getGeneratedKeys();
            return List.of(count, keys.next(), keys.getInt(1), keys.getBoolean(2));
        }), List.of(1, true, USES, true));
        PreparedStatement several = connection.prepareStatement("UPDATE turnstile SET n = n + 1 WHERE id > ? RETURNING " + IS_GATED);
        several.setInt(1, 1);
        same("RETURNING", inBlocks(() -> first(several.executeQuery())), "t");
        PreparedStatement none = connection.prepareStatement("DELETE FROM turnstile WHERE id = ?");
        none.setInt(1, 9);
        same("no row", inBlocks(() -> List.of(none.execute(), none.getUpdateCount())), List.of(false, 0));
        same("each write has run once", valueOf("SELECT sum(n) FROM turnstile"), "" + 3 * USES);
    }

    /** The first statement goes ahead only if the join answers as the last one did. */
    private void checkAnotherJoin() throws SQLException {
        PreparedStatement insert = connection.prepareStatement("INSERT INTO fired VALUES (?)");
        insert.setInt(1, 2);
        inBlocks(insert::executeUpdate);
        Treaty.outside(() -> {
            connection.createStatement().execute("SET treaty.reads = ''");
            connection.commit();
        });
        admin.createStatement().execute("SELECT treaty_at.configure('{\"wait_reads\": false}')");
        try {
            inBlocks(insert::executeUpdate);
        } finally {
            admin.createStatement().execute("SELECT treaty_at.configure('{\"wait_reads\": true}')");
        }
        same("the rows", valueOf("SELECT count(*) FROM fired WHERE n = 2"), "" + 2 * USES);
    }

    private void checkNewTrigger() throws SQLException {
        PreparedStatement write = connection.prepareStatement("UPDATE turnstile SET n = 0 WHERE id = ?");
        write.setInt(1, 1);
        inBlocks(write::executeUpdate);
        migrate("CREATE FUNCTION fire() RETURNS trigger LANGUAGE plpgsql"
                + " AS 'BEGIN INSERT INTO fired VALUES (1); RETURN NULL; END';"
                + " CREATE TRIGGER fire AFTER UPDATE ON turnstile EXECUTE FUNCTION fire()");
        inBlocks(() -> {
            same("the count", write.executeUpdate(), 1);
            same("the gate's notice is hidden", write.getWarnings() == null, true);
            return null;
        });
        same("how often the trigger has fired", valueOf("SELECT count(*) FROM fired"), "" + USES);
    }

    /** Runs DDL, and the agent's round after which probes are compiled again. */
    private void migrate(String ddl) throws SQLException {
        admin.createStatement().execute("SET ROLE shop; SET treaty.strict = off; " + ddl + "; RESET ROLE");
        admin.createStatement().execute("SELECT pg_advisory_xact_lock(treaty_at.listing_lock(), 0), treaty_at.list_uncovered()");
    }

    /** Commits the work in several blocks, each after the last one's phase two, and returns its last result. */
    private <T> T inBlocks(Computation<T, SQLException> work) throws SQLException {
        T result = null;
        for (int use = 0; use < USES; use++) {
            result = CLIENT.transaction("gated").attempts(1).call(() -> {
                T own = work.call();
                if (!connection.getAutoCommit()) {
                    connection.commit();
                }
                return own;
            });
            while (!valueOf("SELECT count(*) FROM treaty_at.change WHERE rel::text IN ('turnstile', 'fired')").equals("0")) {
                valueOf("SELECT pg_sleep(0.005)");
            }
        }
        return result;
    }

    private String valueOf(String sql) throws SQLException {
        try (Statement statement = admin.createStatement()) {
            return first(statement.executeQuery(sql));
        }
    }

    private static String first(ResultSet rows) throws SQLException {
        rows.next();
        return rows.getString(1);
    }
}

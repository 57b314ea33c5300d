package spec;

import static spec.WaitingReads.count;
import static spec.WaitingReads.same;

import com.zaxxer.hikari.HikariDataSource;
import java.math.BigDecimal;
import java.sql.Connection;
import java.sql.Date;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Timestamp;
import java.sql.Types;
import java.time.Duration;
import java.time.LocalDateTime;
import java.time.OffsetDateTime;
import java.util.Calendar;
import java.util.List;
import java.util.TimeZone;
import java.util.UUID;
import java.util.stream.Collectors;
import service.Pools;
import treaty.ConflictException;
import treaty.Action;
import treaty.Computation;
import treaty.Treaty;

/** Compiled probes, in each mode of pgJDBC. A holder has deleted the first of two rows, whose values are close. */
record CompiledProbes(Connection admin, Connection connection, String mode) {
    private static final Treaty CLIENT = Treaty.builder().build();
    private static final Calendar INDIA = Calendar.getInstance(TimeZone.getTimeZone("Asia/Kolkata"));
    private static final int HELD = 1;
    private static final int FREE = 2;
    private static final Setter INT = PreparedStatement::setInt;
    private static final Setter MOOD = (s, i, row) -> s.setObject(i, row == HELD ? "held" : "free", Types.OTHER);
    /** The setters are those of JdbcTemplate, Hibernate and MyBatis. */
    private static final List<Column> COLUMNS = List.of(
            new Column("id", "int PRIMARY KEY", INT),
            new Column("big", "bigint", (s, i, row) -> s.setLong(i, Long.MAX_VALUE - row)),
            new Column("cut", "int", (s, i, row) -> s.setObject(i, row + 0.9, Types.INTEGER)),
            new Column("price", "numeric", (s, i, row) -> s.setBigDecimal(i, BigDecimal.valueOf(10 + 5 * row, 1))),
            new Column("ratio", "float8", (s, i, row) -> s.setFloat(i, 0.1f * row)),
            new Column("name", "text", (s, i, row) -> s.setString(i, row == HELD ? "it's \"\u00e9\\,{" : "NULL")),
            new Column("code", "uuid", (s, i, row) -> s.setObject(i, new UUID(0, row), Types.OTHER)),
            new Column("ok", "boolean", (s, i, row) -> s.setBoolean(i, row == HELD)),
            new Column("mood", "mood", MOOD),
            new Column("bytes", "bytea", (s, i, row) -> s.setBytes(i, new byte[row])),
            new Column("born", "date", (s, i, row) -> s.setDate(i, Date.valueOf("1500-03-0" + row))),
            new Column("stamp", "timestamp", (s, i, row) -> s.setTimestamp(i, new Timestamp(row), INDIA)),
            new Column("wall", "timestamp", (s, i, row) -> s.setObject(i, LocalDateTime.of(2020, 1, 2, 3, 4, 5, 498 + row))),
            new Column("zoned", "timestamptz", (s, i, row) ->
                    s.setObject(i, OffsetDateTime.parse("2020-01-02T03:04+0" + row + ":30"), Types.TIMESTAMP_WITH_TIMEZONE)));

    private interface Setter {
        void set(PreparedStatement statement, int index, int row) throws SQLException;
    }

    private record Column(String name, String type, Setter setter) { }

    static void run() throws SQLException {
        for (String mode : List.of("", "stringtype=unspecified&prepareThreshold=1", "preferQueryMode=simple")) {
            try (HikariDataSource admins = Pools.of("POSTGRESQL_ADMIN_URL", 1);
                    HikariDataSource pool = Pools.of("POSTGRESQL_DIRECT_URL", 1)) {
                pool.setJdbcUrl(pool.getJdbcUrl() + "?" + mode);
                new CompiledProbes(admins.getConnection(), CLIENT.hook(pool).getConnection(), mode).checkAll();
            }
        }
    }

    private void checkAll() throws SQLException {
        migrate("SET ROLE shop; CREATE TYPE mood AS ENUM ('held', 'free'); CREATE TABLE typed ("
                + COLUMNS.stream().map(c -> c.name() + " " + c.type()).collect(Collectors.joining(", "))
                + "); CREATE VIEW typed_view AS SELECT id AS n FROM typed; RESET ROLE");
        for (int row : List.of(HELD, FREE)) {
            Treaty.outside(() -> read("INSERT INTO typed VALUES (?" + ", ?".repeat(COLUMNS.size() - 1) + ") RETURNING 1", row,
                    COLUMNS.stream().map(Column::setter).toArray(Setter[]::new)));
        }
        besideHolder(() -> {
            for (Column column : COLUMNS) { // a probe follows a plain SELECT, and precedes one that computes
                onlyRivalWaits("compiled", "", "SELECT " + (COLUMNS.indexOf(column) % 2 == 0 ? "id" : "-id")
                        + " FROM typed WHERE " + column.name() + " = ?", column.setter());
            }
            // The same text as above, with another declared type.
            onlyRivalWaits("compiled", "", "SELECT id FROM typed WHERE ratio = ?", (s, i, row) ->
                    s.setDouble(i, value("SELECT ratio FROM typed WHERE id = " + FREE, admin) * row / FREE));
            onlyRivalWaits("compiled", "", "UPDATE typed SET cut = ? WHERE id = ANY (?) RETURNING '[\"?\"]'::jsonb ?? '?'",
                    (s, i, row) -> s.setNull(i, Types.INTEGER),
                    (s, i, row) -> s.setArray(i, connection.createArrayOf("int4", new Integer[] {null, row})));
            if (mode.isEmpty()) {
                checkFallbacks();
            } else {
                onlyRivalWaits("compiled", "", "SELECT 1 FROM typed WHERE id = ?", (s, i, row) -> s.setString(i, "" + row));
            }
        });
        if (mode.isEmpty()) {
            checkDdl();
        }
        migrate("DROP TABLE typed CASCADE; DROP TYPE IF EXISTS mood, temper");
    }

    private void checkFallbacks() throws SQLException {
        onlyRivalWaits("planned", "", "SELECT {fn abs(id)} FROM typed WHERE id = ?", INT);
        onlyRivalWaits("planned", "", "SELECT ? FROM typed WHERE id = ?", (s, i, row) -> s.setString(i, "x".repeat(17_000)), INT);
        onlyRivalWaits("planned", "SET LOCAL treaty.compiled_probes = off", "SELECT id FROM typed WHERE id = ?", INT);

        PreparedStatement limited = connection.prepareStatement("SELECT a.id FROM typed a, pg_am WHERE a.id >= ?");
        limited.setMaxRows(2);
        limited.setInt(1, FREE);
        same("maxRows", outcome("", 3, () -> count(limited.executeQuery())), "2 compiled");
        limited.setInt(1, HELD);
        same("maxRows", outcome("", 1, () -> count(limited.executeQuery())), "40001 compiled");
        same("rows after a failed wait", limited.getResultSet() == null, true);

        for (int last : List.of(FREE, HELD)) {
            PreparedStatement batch = connection.prepareStatement("UPDATE typed SET cut = 0 WHERE id = ?");
            for (int id : List.of(7, 8, 9, last)) {
                batch.setInt(1, id);
                batch.addBatch();
            }
            same("a batch", outcome("", 1, () -> batch.executeBatch()[3]), last == FREE ? "1 compiled" : "40001 compiled");
        }
    }

    private void checkDdl() throws SQLException {
        Computation<Integer, SQLException> byMood = () -> read("SELECT 1 FROM typed WHERE mood = ?", FREE, MOOD);
        Computation<Integer, SQLException> byNumber = () -> read("SELECT 1 FROM typed_view WHERE n = ?", HELD,
                (s, i, row) -> s.setBigDecimal(i, new BigDecimal("1.5")));
        same("before DDL", List.of(outcome("", 3, byMood), outcome("", 3, byNumber)), List.of("1 compiled", "0 compiled"));
        migrate("SET ROLE shop; ALTER TYPE mood RENAME TO temper; DROP VIEW typed_view;"
                + " CREATE VIEW typed_view AS SELECT price AS n FROM typed; RESET ROLE");
        besideHolder(() -> {
            same("a renamed type", outcome("", 1, byMood).split(" ")[0], "1");
            same("a changed type", outcome("", 1, byNumber).split(" ")[0], "40001");
        });
    }

    /** Runs DDL, and the agent's round after which probes are compiled again. */
    private void migrate(String ddl) throws SQLException {
        admin.createStatement().execute(ddl);
        admin.createStatement().execute("SELECT pg_advisory_xact_lock(treaty_at.listing_lock(), 0), treaty_at.list_uncovered()");
    }

    private void besideHolder(Action<SQLException> work) throws SQLException {
        CLIENT.transaction("holder").timeout(Duration.ofMinutes(10)).run(() -> {
            CLIENT.setRollbackOnly();
            connection.createStatement().execute("DELETE FROM typed WHERE id = " + HELD);
            work.run();
        });
        while (value("SELECT count(*) FROM typed", admin) < 2) {
            admin.createStatement().execute("SELECT pg_sleep(0.02)");
        }
    }

    private void onlyRivalWaits(String path, String setting, String sql, Setter... setters) throws SQLException {
        same(mode + " " + sql, outcome(setting, 3, () -> read(sql, FREE, setters)), "1 " + path);
        same(mode + " " + sql, outcome(setting, 1, () -> read(sql, HELD, setters)), "40001 " + path);
    }

    private int read(String sql, int row, Setter... setters) throws SQLException {
        try (PreparedStatement read = connection.prepareStatement(sql)) {
            for (int i = 0; i < setters.length; i++) {
                setters[i].set(read, i + 1, row);
            }
            return count(read.executeQuery());
        }
    }

    /** Returns the last use's row count or SQLSTATE, and whether the session has run a compiled probe. */
    private String outcome(String setting, int uses, Computation<Integer, SQLException> read) throws SQLException {
        double before = probeRuns();
        String result;
        try {
            result = CLIENT.transaction("reader").requiresNew(true).call(() -> {
                CLIENT.setRollbackOnly();
                connection.setAutoCommit(false);
                try {
                    connection.createStatement().execute("SET LOCAL treaty.lock_wait = 0; " + setting);
                    for (int use = 1; use < uses; use++) {
                        read.call();
                    }
                    return read.call().toString();
                } finally {
                    connection.rollback();
                    connection.setAutoCommit(true);
                }
            });
        } catch (SQLException e) {
            result = Treaty.isConflict(e) ? e.getSQLState() : e.toString();
        } catch (ConflictException e) {
            result = ((SQLException) e.getCause()).getSQLState();
        }
        return result + (probeRuns() > before ? " compiled" : " planned");
    }

    private double probeRuns() throws SQLException {
        double[] runs = {0};
        Treaty.outside(() -> runs[0] =
                value("SELECT sum(generic_plans) FROM pg_prepared_statements WHERE name ~ '^treaty_at_probe'", connection));
        return runs[0];
    }

    private static double value(String sql, Connection connection) throws SQLException {
        try (ResultSet rows = connection.createStatement().executeQuery(sql)) {
            rows.next();
            return rows.getDouble(1);
        }
    }
}

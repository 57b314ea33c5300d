package treaty;

import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import treaty.internal.Json;

/** The barrier's two tables in one local transaction, and the algorithm of docs/reference/barrier.md. */
final class BarrierTables {
    static final String PARTIAL = "partial";

    private static final String KEY = "(gid, branch_id, op, barrier_id)";
    private static final String COLUMNS =
            " (trans_type, gid, branch_id, op, barrier_id, reason, create_time, update_time)";
    private static final String ROW = " WHERE gid = ? AND branch_id = ? AND op = ? AND barrier_id = '01'";
    /** Also makes the commit wait for the disk, because treatyd never repeats a call that has succeeded. */
    private static final String FLUSHED_NOW = "CASE WHEN current_setting('synchronous_commit') <> 'off' THEN now()"
            + " WHEN set_config('synchronous_commit', 'on', true) = 'on' THEN now() END";
    private static final int PURGE_MAX = 10_000;

    private static final int NO_SUCH_THREAD = 1094;

    private final Sql sql;
    private final String table;
    private final String results;
    /** A plain SELECT on MySQL may read a snapshot that lacks the row. */
    private final String shareLock;
    private final String now;
    /** Of the call's own row, if this transaction has inserted it. A duplicate's row has another id. */
    private String ownId;

    enum Verdict { RUN, DUPLICATE, EMPTY, SUSPENDED, UNTRIED, PARTIAL, IN_PROGRESS }

    /** Identifies an operation of a branch. */
    record Key(String type, String xid, String branch, String op) {
        static Key ofSender(String xid) {
            return new Key("msg", xid, "00", "msg");
        }

        /** Is the same for calls that never run together. A compensation would only wait for its action. */
        String work() {
            return xid + " " + branch + " " + (op.equals("compensate") ? "action" : op);
        }

        /** Returns the operation that must have run before this one, or null. The call takes its row if free. */
        String origin(boolean requireTry) {
            return op.equals("cancel") || op.equals("confirm") && requireTry ? "try"
                    : op.equals("compensate") ? "action" : null;
        }

        /** A confirm also takes the cancel's row, so that only one of the two can run. */
        List<String> ownRows() {
            return op.equals("confirm") ? List.of("cancel", op) : List.of(op);
        }
    }

    BarrierTables(Sql sql, String table) {
        this.sql = sql;
        this.table = table;
        this.results = table + "_result";
        this.shareLock = sql.isPostgres() ? "" : " LOCK IN SHARE MODE";
        this.now = sql.isPostgres() ? "now()" : "UTC_TIMESTAMP()";
    }

    String ownId() {
        return ownId;
    }

    /** Returns the id of a MySQL session and its server, or null on PostgreSQL. */
    String session() throws SQLException {
        return sql.isPostgres() ? null : sql.query("SELECT CONCAT(CONNECTION_ID(), ' ', @@hostname, ':', @@port)");
    }

    /** Ends the statement of another {@link #session()}, during which MySQL ignores a disconnect. */
    void killStatement(String session) throws SQLException {
        String[] other = session.split(" ", 2);
        String server = session().split(" ", 2)[1];
        if (!server.equals(other[1])) { // its sessions have the same ids
            throw new SQLException("the pool has led to " + server + ", not to " + other[1]);
        }
        try {
            sql.update("KILL CONNECTION " + Long.parseLong(other[0]));
        } catch (SQLException e) {
            if (e.getErrorCode() != NO_SUCH_THREAD) {
                throw e;
            }
        }
    }

    /** Inserts the call's rows. It does not wait long for the same call in another process. */
    Verdict enterAlone(Key key, boolean requireTry) throws SQLException {
        if (sql.isPostgres()) {
            return enterOnPostgres(key, key.origin(requireTry));
        }
        // MySQL has no lock that ends with the transaction, and a second is its shortest wait.
        sql.update("SET @treaty_lock_wait = COALESCE(@treaty_lock_wait, @@innodb_lock_wait_timeout),"
                + " innodb_lock_wait_timeout = 1");
        try {
            return enterOnMysql(key, key.origin(requireTry));
        } catch (SQLException e) {
            if (Treaty.isConflict(e)) {
                return Verdict.IN_PROGRESS;
            }
            throw e;
        } finally {
            sql.update("SET innodb_lock_wait_timeout = CAST(@treaty_lock_wait AS UNSIGNED), @treaty_lock_wait = NULL");
        }
    }

    /** Takes the lock and all rows in one statement. clients/README.md says why it has one INSERT. */
    private Verdict enterOnPostgres(Key key, String origin) throws SQLException {
        boolean confirms = key.op().equals("confirm");
        List<String> ops = new ArrayList<>(confirms ? List.of("'cancel'", "NULL") : List.of("NULL")); // NULL: the own op
        if (origin != null) {
            ops.add(confirms ? ops.size() : 0, "'" + origin + "'");
        }
        String result = sql.query("WITH claimed (trans_type, gid, branch_id, reason) AS"
                + " (SELECT ?::text, ?::text, ?::text, ?::text WHERE pg_try_advisory_xact_lock(hashtextextended(?,"
                + " to_regclass('" + table + "')::oid::bigint)) IS NOT FALSE), added AS (INSERT INTO " + table + COLUMNS
                + " SELECT trans_type, gid, branch_id, COALESCE(op, reason), '01', reason, " + FLUSHED_NOW + ", now()"
                + " FROM claimed, (VALUES (" + String.join("), (", ops) + ")) v (op)"
                + " ON CONFLICT DO NOTHING RETURNING id, op, reason)"
                + " SELECT CASE WHEN NOT EXISTS (SELECT FROM claimed) THEN 'busy'"
                + (confirms ? " WHEN 'cancel' NOT IN (SELECT op FROM added) THEN 'cancel'" : "")
                + (origin == null ? "" : " WHEN (SELECT count(*) FROM added) = " + ops.size() + " THEN 'fenced'")
                + " ELSE COALESCE((SELECT id::text FROM added WHERE op = reason), 'own') END",
                key.type(), key.xid(), key.branch(), key.op(), key.work());
        return switch (result) {
            case "busy" -> Verdict.IN_PROGRESS;
            case "cancel" -> verdictOfTaken(key, "cancel");
            case "own" -> verdictOfTaken(key, key.op());
            case "fenced" -> confirms ? Verdict.UNTRIED : Verdict.EMPTY;
            default -> {
                ownId = result;
                yield Verdict.RUN;
            }
        };
    }

    private Verdict enterOnMysql(Key key, String origin) throws SQLException {
        // The own row comes first. It bounds the gap that the fence locks, which avoids deadlocks.
        for (String op : key.ownRows()) {
            if (!insert(key, op, key.op())) {
                return verdictOfTaken(key, op);
            }
        }
        // An ignored insert would block all other inserts until the commit.
        if (origin == null || find("reason", table, key, origin, shareLock) != null || !insert(key, origin, key.op())) {
            return Verdict.RUN;
        }
        return key.op().equals("confirm") ? Verdict.UNTRIED : Verdict.EMPTY;
    }

    private Verdict verdictOfTaken(Key key, String op) throws SQLException {
        String reason = reason(key, op);
        return reason.equals(PARTIAL) ? Verdict.PARTIAL
                : reason.equals(key.op()) ? Verdict.DUPLICATE : Verdict.SUSPENDED;
    }

    /** Returns whether it inserted the row. It waits for an open transaction that has inserted the same. */
    boolean insert(Key key, String op, String reason) throws SQLException {
        String id = sql.insertReturningId(sql.insertIfAbsent(table + COLUMNS
                + " VALUES (?, ?, ?, ?, '01', ?, " + (sql.isPostgres() ? FLUSHED_NOW : now) + ", " + now + ")"),
                key.type(), key.xid(), key.branch(), op, reason);
        if (id != null && op.equals(key.op()) && reason.equals(op)) {
            ownId = id;
        }
        return id != null;
    }

    /** Returns the operation that inserted a row. */
    String reason(Key key, String op) throws SQLException {
        String reason = find("reason", table, key, op, shareLock);
        if (reason == null) {
            throw new SQLException("the barrier row of " + key.xid() + " has vanished");
        }
        return reason;
    }

    boolean isCancelled(Key key) throws SQLException {
        return "cancel".equals(find("reason", table, key, "cancel", ""));
    }

    boolean hasRow(Key key, String id) throws SQLException {
        return id.equals(find("id", table, key, key.op(), ""));
    }

    /** Blocks the branch of work that has committed and then failed. Its retry would otherwise be a duplicate. */
    void markPartial(Key key) throws SQLException {
        for (String op : key.ownRows()) {
            sql.update("DELETE FROM " + table + ROW, key.xid(), key.branch(), op);
            insert(key, op, PARTIAL);
        }
        if (key.op().equals("try") || key.op().equals("action")) {
            insert(key, key.op().equals("try") ? "cancel" : "compensate", PARTIAL);
        }
    }

    String loadResult(Key key) throws SQLException {
        return find("result", results, key, key.op(), shareLock);
    }

    /** Also replaces a result that has outlived its barrier row. */
    void storeResult(Key key, String json) throws SQLException {
        String insert = sql.insertIfAbsent(results + " (gid, branch_id, op, barrier_id, result, create_time)"
                + " VALUES (?, ?, ?, '01', ?, " + now + ")");
        Object[] values = {key.xid(), key.branch(), key.op(), Json.ascii(json)};
        if (sql.update(insert, values) == 0) {
            sql.update("DELETE FROM " + results + ROW, key.xid(), key.branch(), key.op());
            sql.update(insert, values);
        }
    }

    private String find(String column, String from, Key key, String op, String lock) throws SQLException {
        return sql.query("SELECT " + column + " FROM " + from + ROW + lock, key.xid(), key.branch(), op);
    }

    /** Returns "ready", "denied", or null if the result table is missing. */
    String resultsState() throws SQLException {
        return sql.query(sql.isPostgres()
                ? "SELECT CASE WHEN has_table_privilege(attrelid, 'SELECT') AND has_table_privilege(attrelid, 'INSERT')"
                        + " THEN 'ready' ELSE 'denied' END FROM pg_attribute WHERE attrelid = to_regclass('" + results
                        + "') AND attname = 'result'"
                : "SELECT IF(INSTR(privileges, 'select') AND INSTR(privileges, 'insert'), 'ready', 'denied')"
                        + " FROM information_schema.columns WHERE " + Sql.mysqlName(results)
                        + " AND column_name = 'result'");
    }

    int purge(boolean ofResults, long ageSeconds) throws SQLException {
        String from = ofResults ? results : table;
        return sql.update("DELETE FROM " + from + " WHERE " + (sql.isPostgres()
                ? KEY + " IN (SELECT gid, branch_id, op, barrier_id FROM " + from + " WHERE create_time < now() - "
                        + ageSeconds + " * interval '1 second' LIMIT " + PURGE_MAX + ")"
                : "create_time < UTC_TIMESTAMP() - INTERVAL " + ageSeconds + " SECOND LIMIT " + PURGE_MAX));
    }

    void createIfMissing(boolean ofResults) throws SQLException {
        String name = ofResults ? results : table;
        if (sql.hasTable(name)) {
            return;
        }
        boolean postgres = sql.isPostgres();
        String time = postgres ? "timestamptz(0) DEFAULT now()" : "datetime DEFAULT NULL";
        String text = ofResults ? " NOT NULL" : " NOT NULL DEFAULT ''";
        List<String> parts = new ArrayList<>(List.of("gid varchar(128)" + text, "branch_id varchar(128)" + text,
                "op varchar(45)" + text, "barrier_id varchar(45)" + text));
        if (ofResults) {
            parts.addAll(List.of("result " + (postgres ? "text" : "longtext") + text, "create_time " + time,
                    "PRIMARY KEY " + KEY));
        } else {
            parts.addAll(0, List.of(postgres ? "id bigint GENERATED BY DEFAULT AS IDENTITY PRIMARY KEY"
                    : "id bigint PRIMARY KEY AUTO_INCREMENT",
                    "trans_type varchar(45)" + text));
            parts.addAll(List.of("reason varchar(45)" + text, "create_time " + time, "update_time " + time,
                    "UNIQUE " + KEY));
        }
        sql.update("CREATE TABLE IF NOT EXISTS " + name + " (" + String.join(", ", parts)
                + (postgres ? ")" : ", KEY (create_time)) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin"));
        if (postgres) {
            sql.update("CREATE INDEX IF NOT EXISTS " + name.substring(name.indexOf('.') + 1) + "_create_time ON "
                    + name + " (create_time)");
        }
    }
}

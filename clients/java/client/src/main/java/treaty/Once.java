package treaty;

import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.DataSource;
import treaty.internal.Backoff;
import treaty.internal.Json;
import treaty.internal.TestMode;

/**
 * Applies each HTTP call once per global transaction, however often the caller retries it. It records the calls in the
 * table {@code treaty_calls} under the caller's xid, so a rollback removes them.
 */
public final class Once {
    private static final Duration REPLAY_WAIT = Duration.ofSeconds(30);
    private static final int CONFLICT_RETRIES = 5;
    private static final int MYSQL_DUPLICATE_KEY = 1062;

    private final LocalTransactions transactions;
    /** Replaces the table in the test mode, where the database may be H2 or absent. A value is a request and its response. */
    private final Map<String, String> memory = new ConcurrentHashMap<>();

    /**
     * A response as the packages of all languages store it.
     *
     * @param status the HTTP status
     * @param headers pairs of a name and a value
     * @param body at most 1 MiB
     */
    public record Response(int status, List<List<String>> headers, byte[] body) {
        /** Returns a JSON response with the members {@code error} and {@code message}. */
        public static Response error(int status, String name, String message) {
            return new Response(status, List.of(List.of("Content-Type", "application/json")),
                    Barrier.Response.error(status, name, message).json().getBytes(StandardCharsets.UTF_8));
        }
    }

    /** Uses a hooked DataSource. */
    public Once(DataSource hooked) {
        transactions = LocalTransactions.of(hooked);
    }

    /** Creates the table unless it exists. */
    public void createTable() {
        if (TestMode.isOn()) {
            return;
        }
        Statements<Integer> ddl = sql -> sql.hasTable("treaty_calls") ? 0 : sql.update(
                "CREATE TABLE IF NOT EXISTS treaty_calls (id varchar(64) PRIMARY KEY, xid varchar(128) NOT NULL,"
                + " request varchar(64) NOT NULL, response " + (sql.isPostgres() ? "text" : "mediumtext")
                + ", created bigint NOT NULL)");
        try {
            Treaty.outside(() -> transact(ddl));
        } catch (DatabaseException e) { // PostgreSQL's IF NOT EXISTS fails if another session does the same
            Treaty.outside(() -> transact(ddl));
        }
    }

    /**
     * Deletes at most 1,000 calls, and returns their number. The age must exceed the life of any transaction.
     * Schedule {@code treaty database purge}, or repeat it: {@code while (once.purge(age) > 0) {}}.
     */
    public int purge(Duration age) {
        if (age.toSeconds() < 1) {
            throw new IllegalArgumentException("the age for a purge is less than a second");
        }
        if (TestMode.isOn()) {
            return 0;
        }
        String old = "created < ? ORDER BY id LIMIT 1000";
        return Treaty.callOutside(() -> transact(sql -> sql.update("DELETE FROM treaty_calls WHERE "
                + (sql.isPostgres() ? "id IN (SELECT id FROM treaty_calls WHERE " + old + ")" : old),
                Instant.now().minus(age).getEpochSecond())));
    }

    /** Describes one arrival of a call in the thread's transaction. The key is its Idempotency-Key header. */
    public Arrival arrive(String key, String method, String path, String query, byte[] body) {
        String xid = Treaty.requireTransaction().xid();
        return new Arrival(xid, digest(xid + "\n" + path + "\n" + key, new byte[0]),
                digest(method + "\n" + (query == null ? "" : query) + "\n", body));
    }

    private static String digest(String text, byte[] more) {
        try {
            var sha = MessageDigest.getInstance("SHA-256");
            sha.update(text.getBytes(StandardCharsets.UTF_8));
            return HexFormat.of().formatHex(sha.digest(more));
        } catch (NoSuchAlgorithmException e) {
            throw new IllegalStateException(e);
        }
    }

    private <T> T transact(Statements<T> statements) {
        var backoff = new Backoff(50, 1000);
        for (int retries = 0;; retries++) {
            try (LocalTransactions.Transaction transaction = transactions.begin()) {
                T result = statements.run(new Sql(transaction.connection()));
                transaction.commit();
                return result;
            } catch (SQLException e) {
                if (!Treaty.isConflict(e) || retries == CONFLICT_RETRIES || !Backoff.sleep(backoff.nextMs())) {
                    throw new DatabaseException("treaty_calls", e);
                }
            }
        }
    }

    private interface Statements<T> {
        T run(Sql sql) throws SQLException;
    }

    /** One arrival of a call. Use it in the transaction in which it arrived. Its methods throw DatabaseException. */
    public final class Arrival {
        private final String xid;
        private final String id;
        private final String request;

        private Arrival(String xid, String id, String request) {
            this.xid = xid;
            this.id = id;
            this.request = request;
        }

        /** Returns null for the first arrival, whose handler must run. A repeat waits for the response to send. */
        public Response claim() {
            if (TestMode.isOn()) {
                return memory.putIfAbsent(id, request) == null ? null : replay();
            }
            try {
                // In AT mode, INSERT IGNORE takes a gap lock, on which concurrent calls deadlock.
                if (transact(sql -> sql.update("INSERT INTO treaty_calls (id, xid, request, created) VALUES (?, ?, ?, ?)"
                        + (sql.isPostgres() ? " ON CONFLICT (id) DO NOTHING" : ""),
                        id, xid, request, Instant.now().getEpochSecond())) == 1) {
                    return null;
                }
            } catch (DatabaseException e) {
                if (((SQLException) e.getCause()).getErrorCode() != MYSQL_DUPLICATE_KEY) {
                    throw e;
                }
            }
            return replay();
        }

        private Response replay() {
            long deadline = System.nanoTime() + REPLAY_WAIT.toNanos();
            do {
                String row = TestMode.isOn() ? memory.get(id) : transact(sql -> sql.query(
                        "SELECT concat(request, coalesce(response, '')) FROM treaty_calls WHERE id = ?", id));
                if (row == null) {
                    throw new DatabaseException("the first call was undone", null);
                } else if (!row.startsWith(request)) {
                    return Response.error(422, "KeyReused", "this Idempotency-Key was used for a different request");
                } else if (!row.equals(request)) {
                    return decode(Json.parseObject(row.substring(request.length())));
                }
            } while (System.nanoTime() - deadline < 0 && Backoff.sleep(100));
            throw new DatabaseException("the first call has not responded", null);
        }

        private static Response decode(Map<String, Object> stored) {
            var headers = new ArrayList<List<String>>();
            for (Object pair : (List<?>) stored.get("headers")) {
                headers.add(((List<?>) pair).stream().map(String.class::cast).toList());
            }
            headers.add(List.of("Idempotent-Replayed", "true"));
            return new Response(((Number) stored.get("status")).intValue(), headers,
                    Base64.getDecoder().decode(Json.text(stored, "body")));
        }

        /** Stores the first arrival's response, also a failure: half of its work may be done. */
        public void store(Response response) {
            String text = Json.write(Json.object("status", response.status(), "headers", response.headers(),
                    "body", Base64.getEncoder().encodeToString(response.body())));
            if (TestMode.isOn()) {
                memory.put(id, request + text);
            } else if (transact(sql -> sql.update("UPDATE treaty_calls SET response = ? WHERE id = ?", text, id)) != 1) {
                throw new DatabaseException("the call was undone", null);
            }
        }
    }
}

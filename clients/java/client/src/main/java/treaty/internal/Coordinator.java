package treaty.internal;

import java.io.IOException;
import java.lang.System.Logger.Level;
import java.net.ConnectException;
import java.net.URI;
import java.net.URLEncoder;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLHandshakeException;
import treaty.ConflictException;
import treaty.RejectedException;
import treaty.RolledBackException;
import treaty.TreatyException;
import treaty.UnavailableException;
import treaty.UnknownOutcomeException;

/** Repeats a request on one server after the other, until a coordinator answers it. */
public final class Coordinator {
    public static final System.Logger LOG = System.getLogger("treaty");
    /** Stands for the status of a transaction that the coordinator does not know. */
    public static final String NO_RECORD = "no record";

    /** Short, so that a frozen leader does not use up the retry time. */
    private static final Duration PROBE_TIMEOUT = Duration.ofSeconds(2);
    private static final Duration RESPONSE_TIMEOUT = Duration.ofSeconds(5);
    /** Bounds a request that only speeds up what a timeout would do. It covers a failover. */
    private static final Duration CLEANUP_TIME = Duration.ofSeconds(15);
    private static final Set<String> CONFLICTS = Set.of("lock_conflict", "lock_timeout", "deadlock");
    private static final Set<String> BEGIN_PATHS = Set.of("transactions", "sagas", "messages");

    private final List<String> servers;
    private final String token;
    private final Path tokenFile;
    private final Duration retryTime;
    private final Options options;
    private final Connections connections;
    private final ExecutorService reports =
            Executors.newThreadPerTaskExecutor(Thread.ofVirtual().name("treaty-report").factory());
    private volatile String answeredLast;
    private volatile Outage outage; // null after an answer

    /** The System.nanoTime() of the first and the last attempt of a series that no coordinator has answered. */
    private record Outage(long first, long last) { }

    /** The client's options that its transports need. The application may be null. */
    public record Options(String application, boolean outside, NoReceipts noReceipts,
            List<Class<? extends Exception>> declines) { }

    /** A request that is safe to repeat. */
    public static final class Request {
        private final String name;
        private final String path;
        private final String xid;
        private final String body;
        private String key;
        private Duration wait = Duration.ZERO;
        private boolean harmless;

        /** The path is below /api/v1, and "{xid}" in it stands for the xid. Without a body, the method is GET. */
        public Request(String name, String path, String xid, Object body) {
            this.name = name;
            this.path = xid == null && !path.contains("{xid}") ? path
                    : path.replace("{xid}", URLEncoder.encode(Scope.requireXid(xid), StandardCharsets.UTF_8));
            this.xid = xid;
            this.body = body == null ? null : Json.write(body);
        }

        /** Sets the Idempotency-Key, or for null a random one, whose prefix tells the coordinator so. */
        public Request key(String value) {
            key = value == null ? "tx-resend." + UUID.randomUUID().toString() : value;
            if (!key.matches("[ -~]+")) {
                throw new RejectedException(name + ": the idempotency key is not printable ASCII", xid, null, null);
            }
            return this;
        }

        /** Sets how long the coordinator may hold the response back. Null is zero. */
        public Request waiting(Duration time) {
            wait = time == null ? Duration.ZERO : time;
            return this;
        }

        /** Says that it does not matter whether a lost attempt was applied. */
        public Request harmless() {
            harmless = true;
            return this;
        }
    }

    /** One transmission. Without a complete response, the status is 0 and the cause says why. */
    private record Attempt(boolean sent, int status, Connections.Response response, Map<String, Object> body,
            Exception cause) {
        static Attempt failed(boolean sent, Exception cause) {
            return new Attempt(sent, 0, null, Map.of(), cause);
        }

        String header(String name) {
            return response == null ? "" : response.header(name);
        }
    }

    /** The token and its file may be null. */
    public Coordinator(List<String> servers, String token, Path tokenFile, SSLContext tls, Duration retryTime,
            Options options) {
        this.servers = servers;
        this.token = token;
        this.tokenFile = tokenFile;
        this.retryTime = retryTime;
        this.options = options;
        this.connections = new Connections(tls);
        this.answeredLast = servers.get(0);
    }

    public Options options() {
        return options;
    }

    /** The last answer may have come from a leader that only a redirect has named. */
    public boolean isReady() {
        if (TestMode.isOn()) {
            return true;
        }
        return Stream.concat(Stream.of(answeredLast), servers.stream()).distinct().anyMatch(server -> {
            try {
                return connections.send(URI.create(server + "/readyz"), Map.of(), null, PROBE_TIMEOUT).status() == 200;
            } catch (IOException e) {
                return false;
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
                return false;
            }
        });
    }

    /** Once an attempt may have been applied, only an answer that states the outcome prevents "unknown". */
    public Map<String, Object> send(Request request) {
        return send(request, retryTime);
    }

    private Map<String, Object> send(Request request, Duration limit) {
        TestMode test = TestMode.CURRENT.get();
        if (test != null) {
            return test.standIn().answer(request.name, request.path, request.xid, request.key,
                    request.body == null ? Map.of() : Json.parseObject(request.body));
        }
        long deadline = System.nanoTime() + limit.toNanos();
        var backoff = new Backoff(50, 1000);
        String server = answeredLast;
        int position = 0;
        boolean redirected = false;
        boolean maybeApplied = false;
        int failures = 0;
        while (true) {
            Attempt attempt = attempt(server, request);
            int status = attempt.status();
            // Something else at the coordinator's address may answer 200, too.
            if (status / 100 == 2 && Scope.isXid(Json.text(attempt.body(), "xid"))
                    && Json.text(attempt.body(), "status") != null) {
                answeredLast = server;
                outage = null;
                return attempt.body();
            }
            maybeApplied |= attempt.sent() && status != 307 && status / 100 != 4 && !request.harmless;
            if (status / 100 == 4 && status != 429 && Json.text(attempt.body(), "code") != null) {
                answeredLast = server;
                outage = null;
                throw failure(request, attempt, maybeApplied, true);
            }
            String leader = status == 307 && !redirected ? Origins.of(attempt.header("Location")) : null;
            // The token must not go on in clear text.
            redirected = leader != null && (leader.startsWith("https:") || server.startsWith("http:"));
            if (redirected) {
                server = leader;
                continue;
            }
            long pauseMs = backoff.nextMs();
            if (status == 429 && attempt.header("Retry-After").matches("\\d{1,9}")) {
                pauseMs += 1000 * Long.parseLong(attempt.header("Retry-After"));
            }
            long end = deadline;
            if (status == 429) {
                outage = null;
            } else {
                long outageEnd = noteOutage() + retryTime.toNanos();
                // If each new request waited in full, they would take all the application's threads.
                if (++failures >= servers.size() && BEGIN_PATHS.contains(request.path) && !maybeApplied) {
                    end = Math.min(deadline, outageEnd);
                }
            }
            if (TimeUnit.NANOSECONDS.toMillis(end - System.nanoTime()) < pauseMs || !Backoff.sleep(pauseMs)) {
                throw failure(request, attempt, maybeApplied, false);
            }
            // The position advances by itself, so a standby that redirects to a dead leader cannot hide the others.
            position += servers.get(position % servers.size()).equals(server) ? 1 : 0;
            server = servers.get(position++ % servers.size());
        }
    }

    /** Returns the outage's start. After a gap of the retry time, a failure starts a new outage. */
    private long noteOutage() {
        long now = System.nanoTime();
        Outage known = outage;
        long first = known != null && now - known.last() < retryTime.toNanos() ? known.first() : now;
        outage = new Outage(first, now);
        return first;
    }

    private Attempt attempt(String server, Request request) {
        Map<String, String> headers = new HashMap<>();
        if (request.body != null) {
            headers.put("Content-Type", "application/json");
        }
        if (request.key != null) {
            headers.put("Idempotency-Key", request.key);
        }
        String traceparent = BEGIN_PATHS.contains(request.path) ? Trace.traceparent() : null;
        if (traceparent != null) {
            headers.put("traceparent", traceparent);
        }
        try {
            authorize(headers);
        } catch (IOException e) {
            return Attempt.failed(false, e);
        }
        try {
            var response = connections.send(URI.create(server + "/api/v1/" + request.path), headers, request.body,
                    RESPONSE_TIMEOUT.plus(request.wait));
            return new Attempt(true, response.status(), response, Json.parseObject(response.body()), null);
        } catch (ConnectException e) {
            return Attempt.failed(false, new IOException("cannot connect to " + server, e));
        } catch (SSLHandshakeException e) {
            return Attempt.failed(false, new IOException("TLS with " + server + " failed; check the certificates: "
                    + e.getMessage(), e));
        } catch (IOException e) {
            return Attempt.failed(true, new IOException(server + ": " + e, e));
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            return Attempt.failed(true, new IOException("the thread was interrupted", e));
        }
    }

    private void authorize(Map<String, String> headers) throws IOException {
        if (token == null && tokenFile == null) {
            return;
        }
        String word;
        try {
            word = (token != null ? token : Files.readString(tokenFile)).replace("\uFEFF", "").strip().split("\\s")[0];
        } catch (CharacterCodingException e) {
            throw new IOException("the token file " + tokenFile + " is UTF-16 or in another encoding; save it as UTF-8", e);
        } catch (IOException e) {
            throw new IOException("cannot read the token: " + e, e);
        }
        if (!word.matches("[!-~]+")) {
            throw new IOException("the token is empty, or is not printable ASCII");
        }
        headers.put("Authorization", "Bearer " + word);
    }

    private static TreatyException failure(Request request, Attempt attempt, boolean maybeApplied, boolean refused) {
        String code = Json.text(attempt.body(), "code");
        String detail = Json.text(attempt.body(), "detail");
        String xid = request.xid != null ? request.xid : Json.text(attempt.body(), "xid");
        Exception cause = attempt.cause();
        String subject = request.name + (xid == null ? "" : " of " + xid);
        String why = cause != null ? cause.getMessage()
                : "HTTP " + attempt.status() + (code == null ? "" : " " + code) + (detail == null ? "" : ": " + detail);
        if ("wrong_state".equals(code) && String.valueOf(attempt.body().get("transaction_status")).contains("Rollback")) {
            return new RolledBackException(subject + ": rolled back: " + why, xid, code, null);
        }
        // The record of a committed transaction expires, too.
        if (maybeApplied || request.name.equals("commit") && (attempt.status() == 404 || attempt.status() == 410)) {
            return new UnknownOutcomeException(subject + ": outcome unknown: " + why, xid, code, request.key, cause);
        } else if (!refused) {
            return new UnavailableException(subject + ": coordinator unavailable: " + why, xid, code, cause);
        } else if (CONFLICTS.contains(code)) {
            return new ConflictException(subject + ": lock conflict: " + why, xid, code, null);
        }
        return new RejectedException(subject + ": rejected: " + why, xid, code, null);
    }

    /** Sends a request even if the thread is interrupted. After a failure, it logs `otherwise` and returns null. */
    public Map<String, Object> cleanUp(Request request, String otherwise) {
        try {
            return sendUninterrupted(request);
        } catch (TreatyException e) {
            boolean alreadyDecided = request.harmless && "wrong_state".equals(e.code());
            LOG.log(alreadyDecided ? Level.DEBUG : Level.WARNING, e.getMessage() + "; " + otherwise);
            return null;
        }
    }

    /** Is {@link #cleanUp}, but throws after a failure. */
    Map<String, Object> sendUninterrupted(Request request) {
        boolean interrupted = Thread.interrupted();
        try {
            return send(request, retryTime.compareTo(CLEANUP_TIME) < 0 ? retryTime : CLEANUP_TIME);
        } finally {
            if (interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** Registers the branch that treaty_at.seal() has described. After a failure it is empty, so none is unknown. */
    public void register(String xid, String body) {
        send(new Request("new branch", "transactions/{xid}/branches", xid, new Json.Raw(body)).key(null).harmless());
    }

    /** Asks whether the deadlock detector has cancelled a statement. The application's own cancel must not wait long. */
    public Map<String, Object> verdict(String xid) {
        return send(new Request("question about a cancel", "transactions/{xid}/victim", xid, Json.object()).harmless(),
                Duration.ofSeconds(2));
    }

    /** Returns a transaction's status, {@link #NO_RECORD}, or "" if the coordinator does not tell promptly. */
    public String statusOf(String xid) {
        try {
            return Json.text(send(new Request("status", "transactions/{xid}", xid, null).harmless(), Duration.ofSeconds(2)),
                    "status");
        } catch (TreatyException unknown) {
            return hasNoRecord(unknown, xid) ? NO_RECORD : "";
        }
    }

    /** Tells whether the error is the coordinator's answer that it does not know this transaction. */
    public static boolean hasNoRecord(Throwable error, String xid) {
        return error instanceof RejectedException e && xid.equals(e.xid())
                && ("transaction_not_found".equals(e.code()) || "other_life".equals(e.code()));
    }

    /** Announces a local transaction that has written. */
    public void openWork(String xid, String key) {
        send(workRequest(xid, key, "open"));
    }

    /** Reports its end. The response to "committed" may wait for an fsync, and a global commit waits for the report. */
    public void endWork(String xid, String key, String status) {
        Runnable report = () -> cleanUp(workRequest(xid, key, status), "a transaction with open work cannot commit");
        if (!status.equals("committed")) {
            report.run();
            return;
        }
        try {
            reports.execute(report);
        } catch (RejectedExecutionException closed) {
            report.run();
        }
    }

    /** Closes a key of a callee's receipt. */
    public void closeKey(String xid, String key) {
        send(workRequest(xid, key, "committed"));
    }

    private static Request workRequest(String xid, String key, String status) {
        return new Request("report of a local transaction", "transactions/{xid}/work", xid,
                Json.object("key", key, "status", status)).harmless();
    }

    /** Waits for the reports that are on their way. Later requests still work. */
    public void close() {
        reports.shutdown();
        try {
            reports.awaitTermination(RESPONSE_TIMEOUT.toMillis(), TimeUnit.MILLISECONDS);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
        connections.closeIdle();
    }
}

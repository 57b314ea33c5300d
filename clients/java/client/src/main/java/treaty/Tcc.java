package treaty;

import java.io.IOException;
import java.net.URI;
import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.TreeMap;
import treaty.internal.Connections;
import treaty.internal.Context;
import treaty.internal.Http;
import treaty.internal.Json;
import treaty.internal.Origins;
import treaty.internal.OutgoingCall;
import treaty.internal.Scope;
import treaty.internal.Trace;

/** A TCC branch, from {@link Treaty#tcc}. One URL receives try, confirm and cancel. */
public final class Tcc {
    private static final Connections PARTICIPANTS = new Connections(null);

    private final Treaty treaty;
    private final String url;
    private final Map<String, String> headers = new LinkedHashMap<>();
    private final List<Object> locks = new ArrayList<>();
    private Json.Raw data;
    private Duration timeout;
    private Duration lockWait;

    Tcc(Treaty treaty, String url) {
        if (Origins.of(url) == null) {
            throw new RejectedException("try: the participant's URL is not an http or https URL", null, null, null);
        }
        this.treaty = treaty;
        this.url = url;
    }

    /** Sets the JSON body of all three calls. */
    public Tcc data(Object value) {
        data = treaty.encode(value);
        return this;
    }

    /** Adds a header to all three calls. */
    public Tcc header(String name, String value) {
        headers.put(name, value);
        return this;
    }

    /** Limits one call. The default is 30 seconds. */
    public Tcc timeout(Duration time) {
        timeout = time;
        return this;
    }

    /** Takes a global lock on a row, or on anything else, before the try. */
    public Tcc lock(String table, String... key) {
        locks.add(Json.object("table", table, "key", List.of(key)));
        return this;
    }

    /** Sets how long to wait for the locks before a ConflictException. */
    public Tcc lockWait(Duration time) {
        lockWait = time;
        return this;
    }

    /** Is {@link #call(Class)} for a response that does not matter. */
    public void call() {
        registerAndTry();
    }

    /**
     * Registers the branch, calls its try, and returns the JSON response, or null for an empty one. The coordinator
     * later calls confirm or cancel. A try that fails rolls the global transaction back.
     *
     * @throws RefusedException if the participant refused
     * @throws ConflictException if the try met a lock conflict; {@link Block#attempts} repeats that
     */
    public <T> T call(Class<T> type) {
        String response = registerAndTry();
        return response.isEmpty() ? null : treaty.json().read(response, type);
    }

    private String registerAndTry() {
        Scope scope = Treaty.requireTransaction();
        return Context.asWork(scope.start("a try is still in flight"), () -> {
            String branch = treaty.register(scope, Json.object("mode", "TCC", "confirm", url, "cancel", url,
                    "data", data, "headers", headers.isEmpty() ? null : headers, "timeout_ms", timeout,
                    "lock_keys", locks.isEmpty() ? null : locks, "lock_wait_ms", lockWait), lockWait);
            try {
                return sendTry(scope, branch);
            } catch (RuntimeException e) {
                treaty.abandon(scope, "a try failed"); // the coordinator would confirm it if the error were ignored
                throw e;
            }
        });
    }

    private String sendTry(Scope scope, String branch) {
        String xid = scope.xid();
        URI target = URI.create(url + (url.contains("?") ? "&" : "?") + "gid="
                + URLEncoder.encode(xid, StandardCharsets.UTF_8) + "&trans_type=tcc&branch_id=" + branch + "&op=try");
        Map<String, String> sent = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);
        sent.putAll(headers);
        sent.computeIfAbsent("traceparent", absent -> Trace.traceparent());
        Http.XID_HEADERS.forEach(name -> sent.put(name, xid));
        sent.put("Idempotency-Key", xid + "/" + branch + "/try");
        Duration limit = Objects.requireNonNullElse(timeout, Duration.ofSeconds(30));
        sent.put(Deadline.HEADER, Long.toString(limit.toMillis()));
        if (data != null) {
            sent.put("Content-Type", "application/json");
        }
        String unknown = "try of " + xid + ": outcome unknown: ";
        Connections.Response response;
        try {
            response = PARTICIPANTS.send(target, sent, data == null ? "" : data.json(), limit);
        } catch (IOException e) {
            throw new UnknownOutcomeException(unknown + e, xid, null, null, e);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw new UnknownOutcomeException(unknown + e, xid, null, null, e);
        }
        if (response.status() == 409) {
            Map<String, Object> refusal = Json.parseObject(response.body());
            throw new RefusedException(Objects.requireNonNullElse(Json.text(refusal, "message"),
                    "the participant refused the try of " + xid), xid, Json.text(refusal, "error"), null);
        } else if (response.status() >= 400
                && Boolean.TRUE.equals(Json.parseObject(response.body()).get("conflict"))) {
            var conflict = new ConflictException("try of " + xid + " met a lock conflict; run the transaction again",
                    xid, "lock_conflict", null);
            scope.markConflict(null);
            if (!scope.isBlock()) {
                scope.drop(conflict);
            }
            throw conflict;
        } else if (response.status() / 100 != 2) {
            Map<String, Object> failure = Json.parseObject(response.body());
            String why = Barrier.RETURNED_FALSE.equals(failure.get("error")) ? ": " + failure.get("message") : "";
            throw new UnknownOutcomeException(unknown + "HTTP " + response.status() + why, xid, null, null, null);
        } else if (!response.hasHeader(Http.RECEIPT_HEADER, Http.PARTICIPANT_RECEIPT)
                && !treaty.coordinator().options().noReceipts().lists(Origins.withPath(url))) {
            throw new UnknownOutcomeException(unknown + OutgoingCall.missingReceipt("POST " + Origins.withPath(url))
                    + " and, for its confirm and cancel, in treatyd's no_receipt_targets", xid, null, null, null);
        }
        return response.body();
    }
}

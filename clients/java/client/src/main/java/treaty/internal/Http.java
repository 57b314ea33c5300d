package treaty.internal;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Flow;
import java.util.concurrent.TimeUnit;

/** HTTP/1.1 without proxies or redirects, and with limits on the whole response. */
public final class Http {
    /** C services and Seata read the first name. The second survives proxies that drop names with an underscore. */
    public static final List<String> XID_HEADERS = List.of("TX_XID", "TX-XID");
    /** Marks an error response. Its value is the xid that met a lock conflict. */
    public static final String CONFLICT_HEADER = "TX-Conflict";
    /** Is beside it, with the row for which the caller's block can queue. */
    public static final String ROW_HEADER = "TX-Conflict-Row";
    /** Marks a request. Its value is the xid of a scope that queues. */
    public static final String QUEUE_HEADER = "TX-Queue";
    /** Asks for a receipt. Its value is the call's token. */
    public static final String CALL_HEADER = "TX-Call";
    /** Has that token and the callee's keys, or else PARTICIPANT_RECEIPT. */
    public static final String RECEIPT_HEADER = "TX-Receipt";
    public static final String PARTICIPANT_RECEIPT = "participant";
    /** Marks a participant's request, which must not write. Like the next two, its value is the call's token. */
    public static final String READ_ONLY_HEADER = "TX-Read-Only";
    /** Marks the response of an exception handler. */
    public static final String THROWN_HEADER = "TX-Thrown";
    /** Marks a response after a refused read, or after a refused write for a participant. */
    public static final String REFUSED_HEADER = "TX-Refused";
    /** A response has at most one of these, and only the transport sets it. */
    public static final List<String> VERDICT_HEADERS = List.of(RECEIPT_HEADER, THROWN_HEADER, REFUSED_HEADER);
    public static final Set<String> SAFE_METHODS = Set.of("GET", "HEAD", "OPTIONS");
    public static final int BODY_MAX = 64 << 20;

    private Http() { }

    /**
     * Returns the value that counts of a header, whose values may be null. Repeated tokens or receipts are joined, as by
     * a gateway, and so are invalid. Otherwise the first counts, so that a repeated conflict or refusal is not missed.
     */
    public static String valueOf(String name, Collection<String> values) {
        if (values == null || values.isEmpty()) {
            return null;
        }
        return name.equals(CALL_HEADER) || name.equals(RECEIPT_HEADER) ? String.join(", ", values) : values.iterator().next();
    }

    public static HttpClient.Builder client() {
        return HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).proxy(HttpClient.Builder.NO_PROXY)
                .connectTimeout(Duration.ofSeconds(2));
    }

    public static HttpResponse<String> send(HttpClient client, HttpRequest.Builder request, Duration timeout)
            throws IOException, InterruptedException {
        long deadline = System.nanoTime() + timeout.toNanos();
        return client.send(request.timeout(timeout).build(), head -> new LimitedBody(deadline));
    }

    /** HttpRequest's own timeout ends with the response's headers. */
    private static final class LimitedBody implements HttpResponse.BodySubscriber<String> {
        private final ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        private final CompletableFuture<String> body = new CompletableFuture<>();

        LimitedBody(long deadline) {
            body.orTimeout(deadline - System.nanoTime(), TimeUnit.NANOSECONDS);
        }

        @Override
        public CompletionStage<String> getBody() {
            return body;
        }

        @Override
        public void onSubscribe(Flow.Subscription subscription) {
            body.exceptionally(error -> {
                subscription.cancel();
                return null;
            });
            subscription.request(Long.MAX_VALUE);
        }

        @Override
        public void onNext(List<ByteBuffer> buffers) {
            for (ByteBuffer buffer : buffers) {
                byte[] part = new byte[buffer.remaining()];
                buffer.get(part);
                bytes.writeBytes(part);
            }
            if (bytes.size() > BODY_MAX) {
                onError(new IOException("the response exceeds 64 MiB"));
            }
        }

        @Override
        public void onError(Throwable error) {
            body.completeExceptionally(error);
        }

        @Override
        public void onComplete() {
            body.complete(bytes.toString(StandardCharsets.UTF_8));
        }
    }
}

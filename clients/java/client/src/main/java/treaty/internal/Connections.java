package treaty.internal;

import java.io.IOException;
import java.lang.System.Logger.Level;
import java.lang.ref.Cleaner;
import java.lang.ref.Reference;
import java.net.ConnectException;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.net.URI;
import java.nio.ByteBuffer;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.TimeUnit;
import javax.net.ssl.SNIHostName;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLHandshakeException;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;
import org.apache.hc.core5.http.ClassicHttpRequest;
import org.apache.hc.core5.http.ClassicHttpResponse;
import org.apache.hc.core5.http.Header;
import org.apache.hc.core5.http.HttpEntity;
import org.apache.hc.core5.http.HttpException;
import org.apache.hc.core5.http.config.Http1Config;
import org.apache.hc.core5.http.impl.io.DefaultBHttpClientConnection;
import org.apache.hc.core5.http.impl.io.HttpRequestExecutor;
import org.apache.hc.core5.http.io.entity.ByteArrayEntity;
import org.apache.hc.core5.http.io.entity.EntityUtils;
import org.apache.hc.core5.http.message.BasicClassicHttpRequest;
import org.apache.hc.core5.http.protocol.HttpCoreContext;
import org.apache.hc.core5.http.protocol.HttpProcessor;
import org.apache.hc.core5.http.protocol.HttpProcessorBuilder;
import org.apache.hc.core5.http.protocol.RequestContent;
import org.apache.hc.core5.http.protocol.RequestTargetHost;
import org.apache.hc.core5.http.protocol.RequestUserAgent;

/**
 * Blocking connections to the coordinator, which stay open. Apache HttpCore speaks HTTP/1.1 on them, in the caller's
 * thread. Each socket is a channel, so that an interrupt ends the wait. There are no proxies or redirects.
 *
 * <p>java.net.http needs more CPU time, because it hands each exchange between threads. HttpURLConnection ignores
 * interrupts, and silently repeats a POST, so that a request that was applied can appear as one that was never sent.
 */
final class Connections {
    /** Includes the TLS handshake. */
    private static final Duration CONNECT_TIMEOUT = Duration.ofSeconds(2);
    /** A firewall may have forgotten a connection that was idle for longer. */
    private static final long IDLE_MAX_NS = TimeUnit.SECONDS.toNanos(30);
    private static final Set<String> TLS_VERSIONS = Set.of("TLSv1.2", "TLSv1.3");
    private static final Http1Config LIMITS = Http1Config.custom().setMaxLineLength(64 << 10).setMaxHeaderCount(200).build();
    private static final HttpProcessor FRAMING = HttpProcessorBuilder.create()
            .addAll(new RequestContent(), new RequestTargetHost(), new RequestUserAgent("treaty-java")).build();
    private static final HttpRequestExecutor EXECUTOR = new HttpRequestExecutor();
    private static final Cleaner CLEANER = Cleaner.create();

    private final SSLContext tls;
    /** The one that was used last is first. */
    private final Deque<Connection> idle = new ConcurrentLinkedDeque<>();

    /** A complete response. */
    record Response(int status, ClassicHttpResponse head, String body) {
        /** Returns the first value, or "". */
        String header(String name) {
            Header found = head.getFirstHeader(name);
            return found == null ? "" : found.getValue();
        }
    }

    private static final class Connection {
        final String origin;
        final SocketChannel channel = SocketChannel.open();
        final EarlyResponseSocket socket = new EarlyResponseSocket(channel.socket());
        final DefaultBHttpClientConnection http = new DefaultBHttpClientConnection(LIMITS);
        volatile long idleSinceNs;

        Connection(String origin) throws IOException {
            this.origin = origin;
        }

        /** Closes the channel after that time, unless the caller completes the result first. */
        CompletableFuture<Void> closeAfter(long timeNs) {
            var timer = new CompletableFuture<Void>();
            timer.exceptionally(timeout -> {
                close();
                return null;
            });
            return timer.orTimeout(timeNs, TimeUnit.NANOSECONDS);
        }

        boolean hasExpired() {
            return System.nanoTime() - idleSinceNs > IDLE_MAX_NS;
        }

        /** A request on a connection that the server has closed would have an unknown outcome for no reason. */
        boolean isUsable() {
            try {
                channel.configureBlocking(false);
                int read = channel.read(ByteBuffer.allocate(1));
                channel.configureBlocking(true);
                return read == 0 && !hasExpired();
            } catch (IOException reset) {
                return false;
            }
        }

        void close() {
            try {
                channel.close();
            } catch (IOException e) {
                Coordinator.LOG.log(Level.DEBUG, "cannot close a connection to " + origin, e);
            }
        }
    }

    Connections(SSLContext tls) {
        this.tls = tls;
        Deque<Connection> abandoned = idle;
        CLEANER.register(this, () -> abandoned.forEach(Connection::close));
    }

    /**
     * Sends one request once: a POST, or a GET if the body is null. The timeout covers the whole exchange.
     * After a ConnectException or an SSLHandshakeException, the server has not seen the request.
     */
    Response send(URI url, Map<String, String> headers, String body, Duration timeout)
            throws IOException, InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        long deadline = System.nanoTime() + timeout.toNanos();
        var request = new BasicClassicHttpRequest(body == null ? "GET" : "POST", url);
        headers.forEach(request::addHeader);
        if (body != null) {
            request.setEntity(new ByteArrayEntity(body.getBytes(StandardCharsets.UTF_8), null));
        }
        try {
            return exchange(lease(url), request, deadline);
        } catch (IOException e) {
            if (Thread.interrupted()) {
                throw new InterruptedException();
            }
            throw e;
        } finally {
            Reference.reachabilityFence(this);
        }
    }

    private Response exchange(Connection connection, ClassicHttpRequest request, long deadline) throws IOException {
        CompletableFuture<Void> timer = connection.closeAfter(deadline - System.nanoTime());
        boolean staysOpen = false;
        try {
            var context = HttpCoreContext.create();
            EXECUTOR.preProcess(request, FRAMING, context);
            ClassicHttpResponse head = EXECUTOR.execute(request, connection.http, context);
            HttpEntity entity = head.getEntity();
            // Closing the stream would read all the rest of a body that is too long.
            byte[] body = entity == null ? new byte[0] : entity.getContent().readNBytes(Http.BODY_MAX + 1);
            if (body.length > Http.BODY_MAX) {
                throw new IOException("the response exceeds 64 MiB");
            }
            EntityUtils.consume(entity);
            staysOpen = !connection.socket.hasWriteFailed() && EXECUTOR.keepAlive(request, head, connection.http, context);
            return new Response(head.getCode(), head, new String(body, StandardCharsets.UTF_8));
        } catch (HttpException e) {
            throw new IOException("the response is not valid HTTP: " + e.getMessage(), e);
        } catch (IOException e) {
            throw timer.isDone() ? new SocketTimeoutException("request timed out") : e;
        } finally {
            if (timer.complete(null) && staysOpen) {
                release(connection);
            } else {
                connection.close();
            }
        }
    }

    private Connection lease(URI url) throws IOException {
        String origin = url.getScheme() + "://" + url.getRawAuthority();
        for (Connection connection : idle) {
            if (connection.origin.equals(origin) && idle.remove(connection)) {
                if (connection.isUsable()) {
                    return connection;
                }
                connection.close();
            }
        }
        return connect(url, origin);
    }

    private void release(Connection connection) {
        connection.idleSinceNs = System.nanoTime();
        idle.addFirst(connection);
        for (Connection oldest = idle.peekLast(); oldest != null && oldest.hasExpired(); oldest = idle.peekLast()) {
            if (idle.removeLastOccurrence(oldest)) {
                oldest.close();
            }
        }
    }

    private Connection connect(URI url, String origin) throws IOException {
        if (url.getHost() == null) {
            throw new IllegalArgumentException("unsupported URI " + url);
        }
        boolean secure = url.getScheme().equalsIgnoreCase("https");
        var address = new InetSocketAddress(url.getHost(), url.getPort() >= 0 ? url.getPort() : secure ? 443 : 80);
        Connection connection = null;
        CompletableFuture<Void> timer = new CompletableFuture<>();
        boolean connected = false;
        try {
            connection = new Connection(origin);
            timer = connection.closeAfter(CONNECT_TIMEOUT.toNanos());
            connection.channel.socket().setTcpNoDelay(true);
            connection.channel.socket().connect(address);
            connection.http.bind(secure ? handshake(connection.socket, url.getHost()) : connection.socket);
            connected = timer.complete(null);
            if (!connected) {
                throw new SocketTimeoutException();
            }
            return connection;
        } catch (IOException e) {
            if (e instanceof SSLHandshakeException && !timer.isDone()) {
                throw e;
            }
            var failure = new ConnectException(timer.isDone() ? "connect timed out" : e.toString());
            failure.initCause(e);
            throw failure;
        } finally {
            timer.complete(null);
            if (connection != null && !connected) {
                connection.close();
            }
        }
    }

    private Socket handshake(Socket plain, String host) throws IOException {
        String name = host.replaceAll("^\\[|]$|\\.$", "");
        var socket = (SSLSocket) tls.getSocketFactory().createSocket(plain, name, plain.getPort(), true);
        SSLParameters parameters = socket.getSSLParameters();
        parameters.setEndpointIdentificationAlgorithm("HTTPS");
        parameters.setProtocols(Arrays.stream(parameters.getProtocols()).filter(TLS_VERSIONS::contains).toArray(String[]::new));
        if (!name.matches("[\\d.]+|.*:.*")) { // by itself, a socket sends only a name that has a dot
            parameters.setServerNames(List.of(new SNIHostName(name)));
        }
        socket.setSSLParameters(parameters);
        socket.startHandshake();
        return socket;
    }

    /** Closes the idle connections. A later request opens a new one. */
    void closeIdle() {
        for (Connection connection = idle.poll(); connection != null; connection = idle.poll()) {
            connection.close();
        }
    }
}

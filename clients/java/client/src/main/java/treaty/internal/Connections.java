package treaty.internal;

import java.io.IOException;
import java.lang.System.Logger.Level;
import java.lang.ref.Cleaner;
import java.lang.ref.Reference;
import java.net.ConnectException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.net.URI;
import java.net.UnknownHostException;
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
import javax.net.ssl.SSLSocketFactory;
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
import org.apache.hc.core5.net.URIAuthority;

/**
 * Blocking connections to the coordinator or to participants, which stay open. Apache HttpCore speaks HTTP/1.1 on them, in the caller's
 * thread. Each socket is a channel, so that an interrupt ends the wait. There are no proxies or redirects.
 *
 * <p>java.net.http needs more CPU time, because it hands each exchange between threads. It also rejects a host
 * with an underscore, and tries only a name's first address. HttpURLConnection ignores interrupts, and silently repeats
 * a POST, so that a request that was applied can appear as one that was never sent.
 */
public final class Connections {
    /** For each address of the host. Includes the TLS handshake. */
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
    public record Response(int status, ClassicHttpResponse head, String body) {
        /** Returns the first value, or "". */
        String header(String name) {
            Header found = head.getFirstHeader(name);
            return found == null ? "" : found.getValue();
        }

        public boolean hasHeader(String name, String value) {
            return Arrays.stream(head.getHeaders(name)).map(Header::getValue).anyMatch(value::equals);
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

    /** Null stands for the JVM's default context. */
    public Connections(SSLContext tls) {
        this.tls = tls;
        Deque<Connection> abandoned = idle;
        CLEANER.register(this, () -> abandoned.forEach(Connection::close));
    }

    /**
     * Sends one request once: a POST, or a GET if the body is null. The timeout covers the whole exchange.
     * After a ConnectException or an SSLHandshakeException, the server has not seen the request.
     */
    public Response send(URI url, Map<String, String> headers, String body, Duration timeout)
            throws IOException, InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        long deadline = System.nanoTime() + timeout.toNanos();
        var request = new BasicClassicHttpRequest(body == null ? "GET" : "POST", URI.create(url.toASCIIString()));
        headers.forEach(request::addHeader);
        if (body != null) {
            request.setEntity(new ByteArrayEntity(body.getBytes(StandardCharsets.UTF_8), null));
        }
        try {
            return exchange(lease(request, deadline), request, deadline);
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

    private Connection lease(ClassicHttpRequest request, long deadline) throws IOException {
        String origin = request.getScheme() + "://" + request.getAuthority();
        for (Connection connection : idle) {
            if (connection.origin.equals(origin) && idle.remove(connection)) {
                if (connection.isUsable()) {
                    return connection;
                }
                connection.close();
            }
        }
        return connectToAny(request, origin, deadline);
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

    /** Tries the host's addresses in turn. HttpCore has parsed the host, because URI has none if it has an underscore. */
    private Connection connectToAny(ClassicHttpRequest request, String origin, long deadline) throws IOException {
        boolean secure = "https".equalsIgnoreCase(request.getScheme());
        URIAuthority host = request.getAuthority();
        if (host == null || !secure && !"http".equalsIgnoreCase(request.getScheme())) {
            throw new IllegalArgumentException("the URL does not begin with http[s]://host[:port]");
        }
        InetAddress[] addresses;
        try {
            addresses = InetAddress.getAllByName(host.getHostName());
        } catch (UnknownHostException e) {
            throw (ConnectException) new ConnectException(e.toString()).initCause(e);
        }
        int port = host.getPort() >= 0 ? host.getPort() : secure ? 443 : 80;
        for (int i = 0;; i++) {
            try {
                return connect(new InetSocketAddress(addresses[i], port), secure ? host.getHostName() : null, origin);
            } catch (ConnectException e) {
                if (i + 1 == addresses.length || System.nanoTime() - deadline >= 0 || Thread.currentThread().isInterrupted()) {
                    throw e;
                }
            }
        }
    }

    /** Without a name to verify, there is no TLS. */
    private Connection connect(InetSocketAddress address, String tlsName, String origin) throws IOException {
        Connection connection = null;
        CompletableFuture<Void> timer = new CompletableFuture<>();
        boolean connected = false;
        try {
            connection = new Connection(origin);
            timer = connection.closeAfter(CONNECT_TIMEOUT.toNanos());
            connection.channel.socket().setTcpNoDelay(true);
            connection.channel.socket().connect(address);
            connection.http.bind(tlsName != null ? handshake(connection.socket, tlsName) : connection.socket);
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
        var factory = tls == null ? (SSLSocketFactory) SSLSocketFactory.getDefault() : tls.getSocketFactory();
        var socket = (SSLSocket) factory.createSocket(plain, name, plain.getPort(), true);
        SSLParameters parameters = socket.getSSLParameters();
        parameters.setEndpointIdentificationAlgorithm("HTTPS");
        parameters.setProtocols(Arrays.stream(parameters.getProtocols()).filter(TLS_VERSIONS::contains).toArray(String[]::new));
        if (name.contains("_")) {
            throw new SSLHandshakeException("Java verifies no certificate for a name with an underscore, such as " + name
                    + "; give the host another name");
        } else if (!name.matches("[\\d.]+|.*:.*")) { // by itself, a socket sends only a name that has a dot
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

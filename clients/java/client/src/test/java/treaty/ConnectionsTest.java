package treaty;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.file.Path;
import java.security.KeyStore;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import java.util.stream.Stream;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import treaty.internal.Coordinator.Request;
import treaty.internal.Json;

/** The calls to the coordinator, against servers that misbehave. The live cases have failover, mutual TLS and traces. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
final class ConnectionsTest {
    private static final String XID = "127.0.0.1:8091:7";
    private static final String BODY = "{\"xid\": \"" + XID + "\", \"status\": \"Committed\", \"name\": \"größe\"}";
    private static final String OK = "HTTP/1.1 200 OK\r\nContent-Length: " + BODY.getBytes(UTF_8).length + "\r\n\r\n" + BODY;
    private static final List<String> SCHEMES = List.of("http", "https");
    private static final int BODY_MAX = 1 << 20;
    private static SSLContext tls;

    private interface Reply {
        void to(Server server, Socket socket) throws Exception;
    }

    /** Runs the reply after each complete request. Above BODY_MAX, it replies after the headers, and closes. */
    private static final class Server implements AutoCloseable {
        final List<Socket> sockets = new CopyOnWriteArrayList<>();
        final List<String> requests = new CopyOnWriteArrayList<>();
        final Semaphore ended = new Semaphore(0);
        final ServerSocket listener = listener();
        final String url;

        Server(String scheme, Reply reply) throws IOException {
            url = scheme + "://127.0.0.1:" + listener.getLocalPort();
            start(() -> {
                while (true) {
                    Socket plain = listener.accept();
                    plain.setTcpNoDelay(true); // a reset would discard a delayed reply
                    Socket socket = scheme.equals("http") ? plain : tls.getSocketFactory().createSocket(plain, null, true);
                    sockets.add(socket);
                    start(() -> serve(plain, socket, reply));
                }
            });
        }

        private Void serve(Socket plain, Socket socket, Reply reply) throws Exception {
            try (socket) {
                var input = new BufferedReader(new InputStreamReader(socket.getInputStream(), UTF_8));
                int length = 0;
                for (String first = input.readLine(); first != null; first = input.readLine()) {
                    for (String line = input.readLine(); !line.isEmpty(); line = input.readLine()) {
                        length = line.startsWith("Content-Length: ") ? Integer.parseInt(line.substring(16)) : length;
                    }
                    if (length > BODY_MAX) {
                        requests.add(first);
                        reply.to(this, socket);
                        plain.close(); // without TLS's own shutdown, which could read on
                        break;
                    }
                    length -= (int) input.skip(length);
                    requests.add(first);
                    reply.to(this, socket);
                }
                return null;
            } finally {
                ended.release();
            }
        }

        /** Refuses new connections from now on. A thread that is still in accept() would take one more. */
        void stopListening() throws IOException {
            listener.close();
            try {
                while (true) {
                    new Socket(listener.getInetAddress(), listener.getLocalPort()).close();
                }
            } catch (IOException refused) {
                assertTrue(listener.isClosed());
            }
        }

        @Override
        public void close() throws IOException {
            stopListening();
            for (Socket socket : sockets) {
                socket.close();
            }
        }
    }

    @BeforeAll
    static void makeCertificate(@TempDir Path folder) throws Exception {
        Path file = folder.resolve("keys.p12");
        assertEquals(0, new ProcessBuilder(Path.of(System.getProperty("java.home"), "bin", "keytool").toString(),
                "-genkeypair", "-keyalg", "EC", "-dname", "CN=test", "-ext", "san=ip:127.0.0.1", "-storepass", "secret",
                "-keystore", file.toString()).start().waitFor());
        var store = KeyStore.getInstance(file.toFile(), "secret".toCharArray());
        var keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
        keys.init(store, "secret".toCharArray());
        var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(store);
        tls = SSLContext.getInstance("TLS");
        tls.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
        // On a busy machine, a JVM's first handshake can exceed the connect timeout.
        try (var server = new Server("https", (s, socket) -> write(socket, OK)); Treaty client = patient(server.url)) {
            commit(client);
        }
    }

    private static ServerSocket listener() throws IOException {
        return new ServerSocket(0, 100, InetAddress.getByName("127.0.0.1"));
    }

    private static void start(Callable<Void> task) {
        var thread = new Thread(new FutureTask<>(task));
        thread.setDaemon(true);
        thread.start();
    }

    private static void write(Socket socket, String text) throws IOException {
        socket.getOutputStream().write(text.getBytes(UTF_8));
    }

    /** Makes one attempt for each request. */
    private static Treaty client(String url) {
        return Treaty.builder().coordinatorUrl(url).token("t").tls(tls).retryTime(Duration.ofMillis(1)).build();
    }

    private static Treaty patient(String url) {
        return Treaty.builder().coordinatorUrl(url).token("t").tls(tls).retryTime(Duration.ofMinutes(1)).build();
    }

    private static Object commit(Treaty client) {
        return client.coordinator().send(new Request("commit", "transactions/{xid}/commit", XID, List.of())).get("name");
    }

    /** The body exceeds the sockets' buffers, so its write fails once the server has closed. */
    private static Object commitLarge(Treaty client) {
        return client.coordinator().send(new Request("commit", "transactions/{xid}/commit", XID,
                new Json.Raw("\"" + "x".repeat(16 << 20) + "\"")));
    }

    private static void together(List<Callable<Object>> tasks) throws Exception {
        var threads = Executors.newCachedThreadPool();
        try {
            for (Future<Object> result : threads.invokeAll(tasks)) {
                result.get();
            }
        } finally {
            threads.shutdown();
        }
    }

    @Test
    void eachConcurrentCallerKeepsAConnection() throws Exception {
        for (String scheme : SCHEMES) {
            var all = new CyclicBarrier(8);
            Set<Socket> used = ConcurrentHashMap.newKeySet();
            try (var server = new Server(scheme, (s, socket) -> {
                used.add(socket);
                all.await();
                write(socket, OK);
            }); Treaty client = patient(server.url)) {
                for (int round = 0; round < 3; round++) {
                    together(Collections.nCopies(8, () -> {
                        assertEquals("größe", commit(client));
                        return null;
                    }));
                }
                assertEquals(List.of(8, 24), List.of(used.size(), server.requests.size()));
            }
        }
    }

    @Test
    void closeEndsTheConnectionsAndLaterRequestsWork() throws Exception {
        try (var server = new Server("http", (s, socket) -> write(socket, OK))) {
            Treaty client = client(server.url);
            for (int i = 0; i < 2; i++) {
                commit(client);
                client.close();
                server.ended.acquire();
            }
        }
    }

    @Test
    void aConnectionThatWasClosedWhileIdleLeavesNoDoubt() throws Exception {
        for (String scheme : SCHEMES) {
            var server = new Server(scheme, (s, socket) -> write(socket, OK));
            try (Treaty client = client(server.url)) {
                commit(client);
                server.sockets.get(0).close();
                server.ended.acquire();
                commit(client);
                server.sockets.get(1).close();
                server.ended.acquire();
                server.stopListening();
                assertThrows(UnavailableException.class, () -> commit(client));
            }
        }
    }

    @Test
    void aLostResponseIsAnUnknownOutcomeAlsoIfTheServerIsThenGone() throws Exception {
        for (String scheme : SCHEMES) {
            try (var server = new Server(scheme, (s, socket) -> {
                if (s.requests.size() == 1) {
                    write(socket, OK);
                } else {
                    s.close();
                }
            }); Treaty client = client(server.url)) {
                commit(client);
                assertThrows(UnknownOutcomeException.class, () -> commit(client));
            }
        }
    }

    @Test
    void aRefusalThatPrecedesTheBodyArrivesAfterOneAttempt() throws Exception {
        String refusal = "{\"code\": \"too_large\", \"detail\": \"above http_body_max\"}";
        for (String scheme : SCHEMES) {
            try (var server = new Server(scheme, (s, socket) -> write(socket, s.requests.size() > 1 ? OK
                    : "HTTP/1.1 413 Content Too Large\r\nContent-Length: " + refusal.length() + "\r\n\r\n" + refusal));
                    Treaty client = patient(server.url)) {
                var error = assertThrows(RejectedException.class, () -> commitLarge(client));
                assertEquals("commit of " + XID + ": rejected: HTTP 413 too_large: above http_body_max", error.getMessage());
                assertEquals("größe", commit(client));
                assertEquals(2, server.requests.size());
            }
        }
    }

    @Test
    void aRedirectThatPrecedesTheBodyIsFollowed() throws Exception {
        for (String scheme : SCHEMES) {
            try (var leader = new Server(scheme, (s, socket) -> write(socket, OK));
                    var standby = new Server(scheme, (s, socket) -> write(socket,
                            "HTTP/1.1 307 Temporary Redirect\r\nLocation: " + leader.url + "\r\nContent-Length: 0\r\n\r\n"));
                    Treaty client = patient(standby.url)) {
                commitLarge(client);
                assertEquals(List.of(1, 1), List.of(standby.requests.size(), leader.requests.size()));
            }
        }
    }

    @Test
    void aFailedWriteWithoutAWholeResponseIsAnUnknownOutcome() throws Exception {
        for (String scheme : SCHEMES) {
            for (String sent : List.of("", "HTTP/1.1 413 Content Too Large\r\nContent-Length: 9\r\n\r\n{")) {
                try (var server = new Server(scheme, (s, socket) -> write(socket, sent)); Treaty client = client(server.url)) {
                    assertThrows(UnknownOutcomeException.class, () -> commitLarge(client));
                }
            }
        }
    }

    @Test
    void anInterruptEndsTheWaitAndStaysSet() throws Exception {
        Thread caller = Thread.currentThread();
        for (String scheme : SCHEMES) {
            try (var server = new Server(scheme, (s, socket) -> {
                if (s.requests.size() == 1) {
                    caller.interrupt();
                } else {
                    write(socket, OK);
                }
            }); Treaty client = client(server.url)) {
                var request = new Request("commit", "transactions/{xid}/commit", XID, List.of()).waiting(Duration.ofHours(1));
                var error = assertThrows(UnknownOutcomeException.class, () -> client.coordinator().send(request));
                assertTrue(error.getMessage().contains("interrupted"), error.getMessage());
                assertFalse(client.isReady());
                assertTrue(Thread.interrupted());
                server.ended.acquire();
                assertEquals("größe", commit(client));
            }
        }
    }

    @Test
    void theTimeoutCoversTheHandshakeTheRequestAndTheWholeResponse() throws Exception {
        Reply silent = (s, socket) -> { };
        Reply trickles = (s, socket) -> {
            write(socket, "HTTP/1.1 200 OK\r\nContent-Length: 99999\r\n\r\n");
            while (true) {
                write(socket, " ");
                Thread.sleep(100);
            }
        };
        try (ServerSocket frozen = listener()) {
            String address = "://127.0.0.1:" + frozen.getLocalPort();
            var large = new Request("commit", "transactions/{xid}/commit", XID, List.of("x".repeat(8 << 20)));
            List<Callable<Object>> cases = new ArrayList<>(List.of(
                    () -> assertThrows(UnavailableException.class, () -> commit(client("https" + address))),
                    () -> assertThrows(UnknownOutcomeException.class, () -> client("http" + address).coordinator().send(large))));
            SCHEMES.forEach(scheme -> Stream.of(silent, trickles).forEach(reply -> cases.add(() -> {
                try (var server = new Server(scheme, reply); Treaty client = client(server.url)) {
                    assertThrows(UnknownOutcomeException.class, () -> commit(client));
                    server.ended.acquire();
                    return null;
                }
            })));
            together(cases);
        }
    }

    @Test
    void aCertificateThatIsNotTrustedGetsNoRequest() throws Exception {
        try (var server = new Server("https", (s, socket) -> write(socket, OK));
                Treaty untrusting = Treaty.builder().coordinatorUrl(server.url).tls(SSLContext.getDefault())
                        .retryTime(Duration.ofMillis(1)).build();
                Treaty misnamed = client(server.url.replace("127.0.0.1", "localhost"))) {
            for (Treaty client : List.of(untrusting, misnamed)) {
                String message = assertThrows(UnavailableException.class, () -> commit(client)).getMessage();
                assertTrue(message.contains("check the certificates"), message);
            }
            assertEquals(List.of(), server.requests);
        }
    }

    /** The names are in src/test/resources/hosts. */
    @Test
    void aHostMayHaveAnUnderscoreOrAFirstAddressThatIsDown() throws Exception {
        for (String host : List.of("treaty_server", "second-listens")) {
            try (var server = new Server("http", (s, socket) -> write(socket, OK));
                    Treaty client = client(server.url.replace("127.0.0.1", host))) {
                assertEquals("größe", commit(client));
            }
        }
        try (var server = new Server("https", (s, socket) -> write(socket, OK));
                Treaty client = client(server.url.replace("127.0.0.1", "treaty_server"))) {
            String message = assertThrows(UnavailableException.class, () -> commit(client)).getMessage();
            assertTrue(message.contains("a name with an underscore"), message);
        }
    }

    @Test
    void aGatewayMayChunkOrCloseItsResponses() throws Exception {
        String chunk = Integer.toHexString(BODY.getBytes(UTF_8).length) + "\r\n" + BODY + "\r\n0\r\n\r\n";
        for (String rest : List.of("Transfer-Encoding: chunked\r\n\r\n" + chunk, "Connection: close\r\n\r\n" + BODY)) {
            boolean closes = rest.startsWith("Connection");
            try (var server = new Server("http", (s, socket) -> {
                write(socket, "HTTP/1.1 200 OK\r\n" + rest);
                if (closes) {
                    socket.close();
                }
            }); Treaty client = client(server.url)) {
                assertEquals(List.of("größe", "größe"), List.of(commit(client), commit(client)));
                assertEquals(closes ? 2 : 1, server.sockets.size());
            }
        }
    }

    @Test
    void aBrokenOrEndlessResponseIsAnUnknownOutcome() throws Exception {
        Reply endless = (s, socket) -> {
            write(socket, "HTTP/1.1 200 OK\r\n\r\n");
            while (true) {
                socket.getOutputStream().write(new byte[1 << 20]);
            }
        };
        Reply cut = (s, socket) -> {
            write(socket, OK.replace("Length: ", "Length: 1"));
            socket.close();
        };
        for (Reply reply : List.of(endless, cut, (s, socket) -> write(socket, "SSH-2.0\r\n\r\n"))) {
            try (var server = new Server("http", reply); Treaty client = client(server.url)) {
                assertThrows(UnknownOutcomeException.class, () -> commit(client));
            }
        }
    }
}

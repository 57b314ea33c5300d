package treaty.spring;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Random;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;
import org.springframework.http.HttpMethod;
import org.springframework.http.HttpRequest;
import org.springframework.http.client.ClientHttpResponse;
import org.springframework.mock.env.MockEnvironment;
import org.springframework.mock.http.client.MockClientHttpRequest;
import org.springframework.mock.http.client.MockClientHttpResponse;
import org.springframework.mock.web.MockHttpServletRequest;
import org.springframework.mock.web.MockHttpServletResponse;
import org.springframework.web.method.HandlerMethod;
import treaty.Computation;
import treaty.Treaty;
import treaty.TreatyException;
import treaty.internal.Json;
import treaty.internal.NoReceipts;
import treaty.internal.Origins;

/** Runs clients/receipt_cases.txt against the starter's filter and interceptors. */
final class ReceiptCasesTest {
    private static final String XID = "tc:1:5";

    /** Counts the events of the current case. */
    private final Map<String, Integer> events = new ConcurrentHashMap<>();
    private HttpServer coordinator;

    private record Case(String name, String kind, Map<String, Object> inputs, String expected) {
        String text(String input) {
            return (String) inputs.get(input);
        }

        int number(String input) {
            return ((Number) inputs.get(input)).intValue();
        }

        List<String> texts(String input) {
            return ((List<?>) inputs.get(input)).stream().map(String.class::cast).toList();
        }

        List<String> noReceipts() {
            return List.of(text("no_receipts").split(","));
        }
    }

    @BeforeEach
    void startCoordinator() throws IOException {
        coordinator = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        coordinator.createContext("/", this::coordinate);
        coordinator.start();
    }

    @AfterEach
    void stopCoordinator() {
        coordinator.stop(0);
    }

    @TestFactory
    Stream<DynamicTest> receiptsAgreeWithTheSharedCases() throws IOException {
        List<Case> cases = new ArrayList<>();
        Map<String, Object> defaults = Map.of();
        for (String line : Files.readAllLines(Path.of("../../receipt_cases.txt"))) {
            String first = line.split(" ")[0];
            String rest = line.substring(first.length());
            if (first.equals("defaults")) {
                defaults = Json.parseObject(rest);
            } else if (first.contains("java")) {
                Case last = cases.remove(cases.size() - 1);
                cases.add(new Case(last.name(), last.kind(), last.inputs(), rest));
            } else if (first.matches("\\w+")) {
                String[] parts = rest.split(" \\|", 2);
                var inputs = new HashMap<>(defaults);
                inputs.putAll(Json.parseObject(parts[0]));
                cases.add(new Case(first + parts[0], first, inputs, parts[1]));
            }
        }
        assertFalse(cases.isEmpty());
        return DynamicTest.stream(cases.stream(), Case::name, this::check);
    }

    private void check(Case c) throws Exception {
        events.clear();
        if (c.kind().equals("target")) {
            note(lookUpTarget(c));
        } else {
            String server = "http://127.0.0.1:" + coordinator.getAddress().getPort();
            try (Treaty treaty = Treaty.builder().coordinatorUrl(server).token("tty_test").noReceipts(c.noReceipts()).build()) {
                switch (c.kind()) {
                    case "joined", "public" -> serve(c);
                    default -> runBound(treaty, c);
                }
            }
        }
        Stream<String> got = events.entrySet().stream()
                .map(event -> event.getKey() + (event.getValue() > 1 ? "*" + event.getValue() : ""));
        assertEquals(Stream.of(c.expected().split(" ")).filter(word -> !word.isEmpty()).sorted().toList(),
                got.sorted().toList(), c.name());
    }

    private void note(String event) {
        events.merge(event, 1, Integer::sum);
    }

    private static String lookUpTarget(Case c) {
        String to = c.text("to");
        String target = to.startsWith("/") ? to.substring(1) : Origins.withPath(to);
        try {
            return new NoReceipts(c.noReceipts()).lists(target) ? "exempt" : "asked";
        } catch (IllegalArgumentException e) {
            return "malformed";
        }
    }

    private void coordinate(HttpExchange exchange) throws IOException {
        Map<String, Object> body = Json.parseObject(new String(exchange.getRequestBody().readAllBytes(), UTF_8));
        String route = exchange.getRequestURI().getPath().replaceFirst(".*/", "");
        if (!route.equals("transactions")) {
            note(route.equals("work") ? Json.text(body, "status") : route);
        }
        ((List<?>) body.getOrDefault("receipts", List.of())).forEach(key -> note("presented"));
        String status = Map.of("commit", "Committed", "rollback", "Rollbacked").getOrDefault(route, "Begin");
        byte[] reply = Json.write(Json.object("xid", XID, "status", status)).getBytes(UTF_8);
        exchange.getResponseHeaders().set("Connection", "close");
        exchange.sendResponseHeaders(200, reply.length);
        exchange.getResponseBody().write(reply);
        exchange.close();
    }

    private void runBound(Treaty treaty, Case c) throws IOException {
        try {
            if (c.kind().equals("block")) {
                treaty.transaction("case").run(() -> makeCalls(c));
            } else {
                Treaty.join(XID, Computation.of(() -> makeCalls(c)));
            }
        } catch (TreatyException | IllegalStateException expected) {
            // The coordinator's events show the outcome.
        }
    }

    /** Also the handler of the route that joins. */
    @JoinsTransaction
    private void makeCalls(Case c) throws IOException {
        var calls = new OutgoingCalls(new MockEnvironment().withProperty("treaty.origins", "http://stock"));
        var interceptor = new TreatyInterceptor(calls);
        for (int i = 0; i < c.number("calls"); i++) {
            var request = new MockClientHttpRequest(HttpMethod.valueOf(c.text("method")), URI.create("http://stock/take"));
            try (var response = interceptor.intercept(request, new byte[0], (sent, body) -> respond(c, sent))) {
                response.getBody().readAllBytes();
            } catch (TreatyException e) {
                note("raises");
            }
        }
    }

    private ClientHttpResponse respond(Case c, HttpRequest request) {
        String token = Objects.toString(request.getHeaders().getFirst("TX-Call"), "");
        note(token.isEmpty() ? "unasked" : token.substring(0, 1));
        if (token.equals(request.getHeaders().getFirst("TX-Read-Only"))) {
            note("read_only");
        }
        String keys = new Random().longs(c.number("keys")).mapToObj(" tx-call.%016x"::formatted)
                .collect(Collectors.joining());
        var response = new MockClientHttpResponse(new byte[0], c.number("status"));
        c.texts("receipts").forEach(text -> response.getHeaders().add("TX-Receipt", text.replace("TOKEN", token) + keys));
        Json.members(c.inputs().get("headers"))
                .forEach((name, value) -> response.getHeaders().add(name, ((String) value).replace("TOKEN", token)));
        return response;
    }

    private void serve(Case c) throws IOException, ServletException, NoSuchMethodException {
        var request = new MockHttpServletRequest(c.text("request"), "/");
        if (c.text("read_only").isEmpty()) {
            request.addHeader("TX-XID", XID);
        } else {
            request.addHeader("TX-Read-Only", c.text("read_only"));
        }
        c.texts("tokens").forEach(token -> request.addHeader("TX-Call", token));
        var response = new MockHttpServletResponse();
        Object handler = c.kind().equals("public") ? this
                : new HandlerMethod(this, getClass().getDeclaredMethod("makeCalls", Case.class));
        var interceptor = new JoiningInterceptor(null);
        new RequestFilter().doFilter(request, response, (filteredRequest, filteredResponse) -> {
            var in = (HttpServletRequest) filteredRequest;
            var out = (HttpServletResponse) filteredResponse;
            if (interceptor.preHandle(in, out, handler)) { // the steps of DispatcherServlet
                makeCalls(c);
                out.setStatus(c.number("responds"));
                interceptor.postHandle(in, out, handler, null);
                interceptor.afterCompletion(in, out, handler, null);
            }
        });
        for (String receipt : response.getHeaders("TX-Receipt")) {
            String[] words = receipt.split(" ");
            assertEquals(c.texts("tokens").get(0), words[0], c.name());
            note("receipt");
            Stream.of(words).skip(1).forEach(key -> note("passed"));
        }
        response.getHeaders("TX-Conflict").forEach(xid -> note("conflict"));
        for (String mark : List.of("thrown", "refused")) {
            for (String token : response.getHeaders("TX-" + mark)) {
                assertEquals(c.texts("tokens").get(0), token, c.name());
                note(mark);
            }
        }
    }
}

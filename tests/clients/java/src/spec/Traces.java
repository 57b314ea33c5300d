package spec;

import com.sun.net.httpserver.HttpServer;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.TraceFlags;
import io.opentelemetry.api.trace.TraceState;
import io.opentelemetry.context.Context;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import treaty.Delivery;
import treaty.Treaty;

/** A begin joins the current trace: the coordinator passes the caller's span on to a participant. */
public final class Traces {
    private static final String TRACE = "0af7651916cd43dd8448eb211c80319c";
    private static final String SPAN = "00f067aa0ba902b7";
    private static final BlockingQueue<String> RECEIVED = new LinkedBlockingQueue<>();

    private Traces() { }

    public static void main(String[] arguments) throws IOException, InterruptedException {
        int port = Integer.parseInt(System.getenv("PORT")); // the coordinator may call no other
        HttpServer participant = HttpServer.create(new InetSocketAddress("127.0.0.1", port), 0);
        participant.createContext("/traced", exchange -> {
            exchange.getResponseHeaders().set("TX-Receipt", "participant");
            exchange.sendResponseHeaders(200, -1);
            exchange.close();
            RECEIVED.add(String.valueOf(exchange.getRequestHeaders().getFirst("traceparent")));
        });
        participant.start();
        try {
            Delivery delivery = Delivery.to("http://127.0.0.1:" + port + "/traced", Map.of());
            check(delivery, Span.getInvalid(), "null");
            check(delivery, span(TraceFlags.getSampled()), "00-" + TRACE + "-" + SPAN + "-01");
            check(delivery, span(TraceFlags.getDefault()), "00-" + TRACE + "-" + SPAN + "-00");
            System.out.println("ok a begin joins the current trace");
        } finally {
            participant.stop(0);
        }
    }

    private static Span span(TraceFlags flags) {
        return Span.wrap(SpanContext.create(TRACE, SPAN, flags, TraceState.getDefault()));
    }

    private static void check(Delivery delivery, Span span, String expected) throws InterruptedException {
        try (Treaty treaty = Treaty.builder().build()) {
            Context.root().with(span).wrap(() -> {
                treaty.transaction("traced").run(() -> treaty.send(delivery));
                treaty.message("traced").add(delivery).publish();
            }).run();
        }
        for (int i = 0; i < 2; i++) {
            String got = RECEIVED.poll(1, TimeUnit.MINUTES);
            if (!expected.equals(got)) {
                throw new AssertionError("the participant got " + got + ", not " + expected);
            }
        }
    }
}

package minimal;

import treaty.Delivery;
import treaty.RejectedException;
import treaty.Treaty;

/** Runs the client with only its declared dependencies on the class path. */
public final class Client {
    private Client() { }

    public static void main(String[] arguments) {
        requireAbsent("org.apache.hc.core5.http.HttpEntity", "org.postgresql.Driver", "io.grpc.Status",
                "org.junit.jupiter.api.Test", "io.opentelemetry.api.trace.Span", "org.slf4j.Logger");
        try (Treaty treaty = Treaty.builder().build()) {
            requireCommitted(treaty, treaty.transaction("minimal").attempts(2).call(Treaty::xid));
            aLargeMessageIsRejectedWithTheLimit(treaty);
        }
        System.out.println("ok the client with only its declared dependencies");
    }

    /** treatyd answers after the headers, and closes the connection while the body is being written. */
    private static void aLargeMessageIsRejectedWithTheLimit(Treaty treaty) {
        try {
            treaty.message("export").add(Delivery.to("msg:reports", "x".repeat(16 << 20))).publish();
        } catch (RejectedException e) {
            if (!e.getMessage().contains("HTTP 413")) {
                throw e;
            }
            return;
        }
        throw new AssertionError("a message above http_body_max was published");
    }

    static void requireAbsent(String... classes) {
        for (String name : classes) {
            if (ClassLoader.getSystemResource(name.replace('.', '/') + ".class") != null) {
                throw new AssertionError(name + " is on the class path, so this test does not isolate");
            }
        }
    }

    static void requireCommitted(Treaty treaty, String xid) {
        if (!treaty.state(xid).committed()) {
            throw new AssertionError(xid + " has not committed: " + treaty.state(xid));
        }
    }
}

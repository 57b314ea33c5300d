package treaty;

import java.sql.Connection;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import treaty.internal.Coordinator.Request;
import treaty.internal.Json;
import treaty.internal.Scope;

/**
 * A message, from {@link Treaty#message}. It is independent of the thread's transaction, so it is
 * refused inside one, except in {@link Treaty#outside}.
 */
public final class Message {
    private final Treaty treaty;
    private final String name;
    private final List<Delivery> deliveries = new ArrayList<>();
    private final Map<String, String> checkHeaders = new LinkedHashMap<>();
    private String businessKey;
    private String idempotencyKey;
    private Duration timeout;
    private boolean ordered;

    /** The sender's work, in the local transaction. It must neither commit nor roll back. */
    @FunctionalInterface
    public interface Work<E extends Exception> {
        /** Does the work. */
        void run(Prepared message) throws E;
    }

    Message(Treaty treaty, String name) {
        this.treaty = treaty;
        this.name = name;
    }

    /** Adds a delivery. */
    public Message add(Delivery delivery) {
        deliveries.add(delivery);
        return this;
    }

    /** Sets what operators search for. It need not be unique. */
    public Message businessKey(String key) {
        businessKey = key;
        return this;
    }

    /** Makes a second {@link #publish} with the same name send nothing. The default is a random key. */
    public Message idempotencyKey(String key) {
        idempotencyKey = key;
        return this;
    }

    /** Makes each delivery wait for the one before it. */
    public Message ordered(boolean value) {
        ordered = value;
        return this;
    }

    /** Sets the time after which the coordinator checks back. Its default is a minute. */
    public Message timeout(Duration time) {
        timeout = time;
        return this;
    }

    /** Adds a header to the check-back. */
    public Message checkHeader(String header, String value) {
        checkHeaders.put(header, value);
        return this;
    }

    private Request request(String checkUrl) {
        return new Request("message", "messages", null, Json.object("name", name, "business_key", businessKey,
                "submit", checkUrl == null, "deliveries", deliveries.stream().map(d -> d.members(treaty)).toList(),
                "ordered", ordered ? true : null, "check", checkUrl,
                "headers", checkHeaders.isEmpty() ? null : checkHeaders, "timeout_ms", timeout,
                "application", treaty.application())).key(idempotencyKey);
    }

    /**
     * Sends the message at once, and returns its xid.
     *
     * @throws UnknownOutcomeException publish it again, with the exception's key as the idempotency key
     */
    public String publish() {
        treaty.checkIndependent("publish()");
        State state = State.of(treaty.coordinator().send(request(null)));
        if (state.rolledBack()) {
            throw new RolledBackException("the message " + state.xid() + ", which has this idempotency key, was"
                    + " cancelled", state.xid(), null, null);
        }
        return state.xid();
    }

    /**
     * Runs work in a local transaction, has the message delivered if and only if that commits, and returns its xid.
     *
     * @param checkUrl where this service serves {@link Barrier#checkBack}
     * @throws UnknownOutcomeException if the COMMIT failed: the check-back then settles the message to match the
     *     database. Also if the work committed by itself and failed: the message is then aborted. After any other
     *     exception, nothing is committed or delivered.
     */
    public <E extends Exception> String send(Barrier barrier, String checkUrl, Work<E> work) throws E {
        if (checkUrl == null || idempotencyKey != null) {
            throw new RejectedException("a message with a local transaction needs a check-back URL, and takes no"
                    + " idempotency key", null, null, null);
        }
        treaty.checkIndependent("message().send()");
        // The check-back drops an orphan that a lost attempt has prepared.
        var message = new Prepared(Json.text(treaty.coordinator().send(request(checkUrl).harmless()), "xid"));
        try {
            barrier.send(message, work);
        } catch (Throwable error) {
            if (message.committing) {
                throw new UnknownOutcomeException("the local COMMIT of the message " + message.xid()
                        + " failed; the check-back settles the message", message.xid(), null, null, error);
            }
            treaty.coordinator().cleanUp(message.request("abort"), "the check-back drops the message");
            throw error;
        }
        treaty.coordinator().cleanUp(message.request("submit"), "the check-back delivers the message");
        return message.xid();
    }

    /** The message of a running {@link Message#send}. */
    public final class Prepared {
        private final Scope scope;
        private volatile boolean keyed = deliveries.stream().anyMatch(Delivery::isKeyed);
        private Connection connection;
        private boolean committing;

        private Prepared(String xid) {
            scope = Scope.joined(xid);
        }

        /** Returns the message's xid. */
        public String xid() {
            return scope.xid();
        }

        /** Returns the local transaction's connection. Spring's JdbcTemplate and repositories use it by themselves. */
        public Connection connection() {
            return connection;
        }

        /** Adds a delivery, for example with an id that the work has computed. After a failure nothing can commit. */
        public void add(Delivery delivery) {
            keyed |= delivery.isKeyed();
            try {
                treaty.send(scope, delivery);
            } catch (RuntimeException e) {
                scope.fail();
                throw e instanceof UnknownOutcomeException ? rolledBack(e.getMessage()) : e;
            }
        }

        void begin(Connection local) {
            connection = local;
        }

        /** Takes the message's place in the order of its keys, while the local transaction holds its row locks. */
        void beforeCommit() {
            if (scope.hasFailed()) {
                throw rolledBack("adding a delivery failed, and its error was ignored");
            }
            try {
                if (keyed) {
                    treaty.coordinator().send(request("reserve"));
                }
            } catch (UnknownOutcomeException e) {
                throw rolledBack(e.getMessage());
            }
            committing = true;
        }

        RolledBackException rolledBack(String why) {
            return new RolledBackException("the message " + xid() + " is rolled back: " + why, xid(), null, null);
        }

        private Request request(String verb) {
            return new Request(verb, "messages/{xid}/" + verb, xid(), Map.of());
        }
    }
}

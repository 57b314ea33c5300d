package treaty;

import java.sql.Connection;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.UnaryOperator;

/**
 * The operations behind one URL, from {@link Barrier#participant}. TCC needs try, confirm and cancel, a saga's step
 * action and compensate, and a message's consumer action.
 *
 * <p>Each operation takes effect once, and a repeated call gets the first result. A cancel or compensation whose try or
 * action never ran does nothing, and fences that call out. A participant does not authenticate its callers.
 */
public final class Participant {
    private static final List<String> TCC_OPS = List.of("try", "confirm", "cancel");

    private final Barrier barrier;
    private final Map<String, Operation> operations = new ConcurrentHashMap<>();
    private volatile boolean requireTry;
    private volatile Provider provider;

    /** Work in the barrier's local transaction, which it must neither commit nor roll back. */
    @FunctionalInterface
    public interface Operation {
        /**
         * Returns the JSON response, or null. Any exception rolls back: a {@link RefusedException} is final, and the
         * coordinator retries after others. A bare {@code false} is such another failure. At the timeout of a
         * try or a delivery, the thread is interrupted and the connection is closed.
         */
        Object run(Call call) throws Exception;
    }

    interface Work {
        Object run(Connection connection, JsonMapper json) throws Exception;
    }

    Participant(Barrier barrier) {
        this.barrier = barrier;
    }

    /** Sets TCC's try. A confirm without a successful try is then refused. */
    public Participant onTry(Operation operation) {
        return requireTry().on("try", operation);
    }

    /** Sets TCC's confirm. */
    public Participant onConfirm(Operation operation) {
        return on("confirm", operation);
    }

    /** Sets TCC's cancel. */
    public Participant onCancel(Operation operation) {
        return on("cancel", operation);
    }

    /** Sets the action of a saga's step, or a message's consumer. */
    public Participant onAction(Operation operation) {
        return on("action", operation);
    }

    /** Sets the compensation of a saga's step. */
    public Participant onCompensate(Operation operation) {
        return on("compensate", operation);
    }

    /** Calls an outside service after each TCC operation. The operations for try, confirm and cancel are then optional. */
    public Participant provider(Provider calls) {
        provider = calls;
        TCC_OPS.forEach(op -> operations.putIfAbsent(op, call -> null));
        return requireTry();
    }

    /** Refuses a confirm without a try, for a try that runs elsewhere behind the same barrier table. */
    public Participant requireTry() {
        requireTry = true;
        return this;
    }

    private Participant on(String op, Operation operation) {
        operations.put(op, operation);
        return this;
    }

    /** Serves a POST, given its query parameters, a function that returns a header or null, and its body. */
    public Barrier.Response handle(Map<String, List<String>> query, UnaryOperator<String> headers, String body) {
        BarrierTables.Key key;
        try {
            key = new BarrierTables.Key(parameter(query, "trans_type", 45), parameter(query, "gid", 128),
                    parameter(query, "branch_id", 128), parameter(query, "op", 45));
        } catch (IllegalArgumentException e) {
            return Barrier.Response.error(400, "BadRequest", e.getMessage());
        }
        Operation operation = operations.get(key.op());
        if (operation == null) {
            return Barrier.Response.error(400, "BadRequest", "this participant has no such operation");
        }
        Deadline deadline = Deadline.of(headers.apply(Deadline.HEADER));
        Barrier.Response response = barrier.call(key, requireTry, (connection, json) -> {
            var call = new Call(key, headers, body, connection, json, deadline);
            return deadline == null ? operation.run(call)
                    : deadline.limit(key.op(), connection, barrier.statementKiller(connection),
                            () -> operation.run(call));
        });
        if (provider == null || response.status() != 200 || !TCC_OPS.contains(key.op())) {
            return response;
        }
        return barrier.callProvider(key, provider, response, (limit, json) -> new Call(key, headers, body, null, json, limit));
    }

    /** MySQL would truncate a longer value and ignore trailing spaces, and so confuse two calls. */
    static String parameter(Map<String, List<String>> query, String name, int lengthMax) {
        List<String> values = query.getOrDefault(name, List.of());
        if (values.size() != 1 || values.get(0).length() > lengthMax || !values.get(0).matches("[!-~]+")) {
            throw new IllegalArgumentException("the query needs one " + name + " of 1 to " + lengthMax
                    + " printable ASCII characters without spaces");
        }
        return values.get(0);
    }

    /** A call to a participant. */
    public static final class Call {
        private final BarrierTables.Key key;
        private final UnaryOperator<String> headers;
        private final String body;
        private final Connection connection;
        private final JsonMapper json;
        private final Deadline deadline;

        private Call(BarrierTables.Key key, UnaryOperator<String> headers, String body, Connection connection,
                JsonMapper json, Deadline deadline) {
            this.deadline = deadline;
            this.key = key;
            this.headers = headers;
            this.body = body;
            this.connection = connection;
            this.json = json;
        }

        /** Returns the global transaction, saga or message. */
        public String xid() {
            return key.xid();
        }

        /** Returns the branch or saga task. */
        public String branchId() {
            return key.branch();
        }

        /** Is the same in all calls of a branch. Pass it to outside services as the idempotency key. */
        public String key() {
            return key.xid() + "/" + key.branch();
        }

        /** Returns the time until the call's timeout, or null if it has none. Pass it to clients that ignore interrupts. */
        public Duration timeLeft() {
            return deadline == null ? null : deadline.left().plusMillis(1); // many clients take 0 for no limit
        }

        /** Returns the operation, such as {@code try}. */
        public String op() {
            return key.op();
        }

        /** Returns a header of the request, or null. */
        public String header(String name) {
            return headers.apply(name);
        }

        /** Returns the branch's data, the step's input or the message, or null for an empty body. */
        public <T> T data(Class<T> type) {
            return body.isEmpty() ? null : json.read(body, type);
        }

        /** Returns the local transaction's connection. Spring's JdbcTemplate and repositories use it by themselves. */
        public Connection connection() {
            if (connection == null) {
                throw new IllegalStateException("a provider's call has no local transaction; write in onTry and the like");
            }
            return connection;
        }
    }
}

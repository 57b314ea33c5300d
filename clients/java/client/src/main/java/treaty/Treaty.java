package treaty;

import java.lang.System.Logger.Level;
import java.nio.file.Path;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.Executor;
import java.util.stream.Stream;
import javax.net.ssl.SSLContext;
import javax.sql.DataSource;
import treaty.internal.Clients;
import treaty.internal.ConflictRows;
import treaty.internal.Context;
import treaty.internal.Coordinator;
import treaty.internal.Coordinator.Request;
import treaty.internal.Escapes;
import treaty.internal.Json;
import treaty.internal.NoReceipts;
import treaty.internal.Origins;
import treaty.internal.Scope;
import treaty.internal.Tls;
import treaty.internal.Variables;
import treaty.jdbc.Hook;

/**
 * The client of a coordinator or a cluster. It is thread-safe and keeps connections alive, so create one for the
 * process. The static methods concern the calling thread's global transaction.
 */
public final class Treaty implements AutoCloseable {
    private static final Duration ROLLBACK_WAIT = Duration.ofSeconds(3);
    private static final Duration JOIN_SETTLE_TIME = Duration.ofSeconds(10);
    private static final int CAUSES_MAX = 100; // a chain can be a cycle

    private final Coordinator coordinator;
    private final String application;
    private final JsonMapper json;
    private final Framework framework;
    private final boolean outsideByDefault;

    private Treaty(Builder options, Coordinator coordinator) {
        this.coordinator = coordinator;
        this.application = options.application;
        this.json = options.json;
        this.framework = options.framework;
        this.outsideByDefault = options.outside;
    }

    /** Returns a builder whose defaults come from the environment: {@code TREATY_COORDINATOR_URL} and so on. */
    public static Builder builder() {
        return new Builder();
    }

    /** Returns the xid of the thread's global transaction, or null. */
    public static String xid() {
        return Context.current().scope().xid();
    }

    /** Runs code that deliberately writes outside any global transaction. Begin its local transaction inside. */
    public static <E extends Throwable> void outside(Action<E> code) throws E {
        callOutside(Computation.of(code));
    }

    /** Is {@link #outside} for code with a result. */
    public static <T, E extends Throwable> T callOutside(Computation<T, E> code) throws E {
        return Context.callOutside(code);
    }

    /**
     * Runs code in a caller's transaction, whose xid came through gRPC, for example.
     *
     * @throws IllegalStateException if work of the code is unfinished after 10 seconds, or has failed unseen
     */
    public static <T, E extends Throwable> T join(String xid, Computation<T, E> code) throws E {
        Scope scope = Scope.joined(xid);
        Scope outer = Context.current().scope();
        if (xid.equals(outer.xid()) && outer.receipts().isAsked()) { // the execution will not see the code's work
            outer.receipts().addEffect(outer.coordinator());
        }
        T result = new Context(scope, null, null).call(code);
        Scope.Problem problem = scope.settle(JOIN_SETTLE_TIME, true);
        if (problem != null) {
            throw new IllegalStateException("roll " + xid + " back, because " + problem.text(), problem.cause());
        }
        return result;
    }

    /** Returns a task that runs in the calling thread's transaction, which waits for it. Run it exactly once. */
    public static Runnable wrap(Runnable task) {
        Context context = Context.current().forTask();
        return () -> Context.asWork(context.task(), () -> context.call(Computation.of(task::run)));
    }

    /** Returns an executor that runs each task in the transaction of the thread that submits it. */
    public static Executor wrapExecutor(Executor executor) {
        return task -> executor.execute(wrap(task));
    }

    /**
     * Registers a side effect that runs outside any transaction, once the block that began the transaction has
     * committed. Its error is only logged. It does not run after an unknown outcome or a crash, so use {@link #send}
     * for an effect that must happen.
     *
     * @throws IllegalStateException unless this process began the transaction, and its block is running
     */
    public static void afterCommit(Runnable callback) {
        addCallback(new Scope.Callback(true, callback));
    }

    /** Is {@link #afterCommit} for a rollback. */
    public static void afterRollback(Runnable callback) {
        addCallback(new Scope.Callback(false, callback));
    }

    private static void addCallback(Scope.Callback callback) {
        Scope scope = requireTransaction();
        if (!scope.isBlock()) {
            throw new IllegalStateException("this thread only joined " + scope.xid()
                    + " and never learns its outcome; use Treaty.send instead of a callback");
        }
        scope.addCallback(callback);
    }

    /**
     * Returns whether the error or one of its causes is a lock conflict: a {@link ConflictException}, SQLSTATE 40001
     * or 40P01, the 55P03 of NOWAIT for an undecided row, or MySQL's error 1213 or 1205.
     */
    public static boolean isConflict(Throwable error) {
        return causes(error).anyMatch(cause -> cause instanceof ConflictException || cause instanceof SQLException e
                && ("40001".equals(e.getSQLState()) || "40P01".equals(e.getSQLState())
                        || e.getErrorCode() == 1213 || e.getErrorCode() == 1205 || ConflictRows.isNowaitError(e)));
    }

    static Stream<Throwable> causes(Throwable error) {
        return Stream.iterate(error, Objects::nonNull, Throwable::getCause).limit(CAUSES_MAX);
    }

    static Scope requireTransaction() {
        Scope scope = Context.current().scope();
        if (scope.xid() == null) {
            throw new IllegalStateException("the thread is in no global transaction");
        }
        return scope;
    }

    /** Describes a global transaction: {@code treaty.transaction("checkout").attempts(10).run(() -> …)}. */
    public Block transaction(String name) {
        return new Block(this, name);
    }

    /**
     * Makes the thread's transaction roll back. In the block that began it, the rollback comes at the block's end, and
     * the block still returns its result. In a nested block, a task or a callee it comes at once, and the block that
     * began the transaction throws {@link RolledBackException}.
     *
     * @throws IllegalStateException if the thread is in no global transaction, or its block has ended
     */
    public void setRollbackOnly() {
        Scope scope = requireTransaction();
        Context.asWork(scope.start("a rollback is still in flight"), Computation.of(() -> {
            if (scope.isOwner(Context.current())) {
                scope.setRollbackOnly();
            } else {
                abandon(scope, "a part of the transaction was marked rollback-only");
            }
        }));
    }

    /** Returns whether one of the servers is ready to begin transactions. Each has two seconds to respond. */
    public boolean isReady() {
        return coordinator.isReady();
    }

    /** Returns a DataSource whose statements join their thread's transaction. The starter does this for its beans. */
    public DataSource hook(DataSource pool) {
        return new Hook(coordinator, outsideByDefault).wrap(pool);
    }

    /** Commits a transaction, or reports its outcome. Call it promptly after a block's UnknownOutcomeException. */
    public void commit(String xid) {
        try {
            commit(xid, null, List.of());
        } catch (UnavailableException e) { // an earlier call may have committed it
            throw new UnknownOutcomeException("the outcome is unknown: " + e.getMessage(), xid, e.code(), null,
                    e.getCause());
        }
    }

    void commit(String xid, Duration wait, List<String> receipts) {
        try {
            coordinator.send(new Request("commit", "transactions/{xid}/commit", xid,
                    Json.object("wait_ms", wait, "receipts", receipts.isEmpty() ? null : receipts)).waiting(wait));
        } catch (RejectedException e) {
            if (!"wrong_state".equals(e.code()) || !hasFailedBranch(xid)) {
                throw e;
            }
            abandon(Scope.joined(xid), "a branch failed");
            throw new RolledBackException(xid + " is rolled back: " + e.getMessage(), xid, e.code(), null);
        }
    }

    /** A running saga refuses a commit in the same way as a failed XA branch, and must be left alone. */
    private boolean hasFailedBranch(String xid) {
        Map<String, Object> found = coordinator.cleanUp(stateRequest(xid), "the commit stays rejected");
        return found != null && "plain".equals(found.get("kind")) && "Begin".equals(found.get("status"));
    }

    /** Rolls a transaction back, and waits three seconds for phase two. The reason goes into its history. */
    public State rollback(String xid, String why) {
        return State.of(coordinator.send(rollbackRequest(xid, why)));
    }

    /** Rolls the scope's transaction back without throwing, and returns whether that is hung. */
    boolean abandon(Scope scope, String why) {
        scope.fail();
        Map<String, Object> answer = coordinator.cleanUp(rollbackRequest(scope.xid(), why),
                "an undecided transaction rolls back at its timeout");
        if (answer == null) {
            scope.lose(why + ", and the rollback request failed", null);
            return false;
        }
        if (State.of(answer).finished() && answer.get("ended") == null) {
            scope.markUndone();
        }
        boolean hung = State.of(answer).hung();
        if (hung) {
            Coordinator.LOG.log(Level.ERROR, new RollbackHungException(scope.xid()).getMessage());
        }
        return hung;
    }

    private static Request rollbackRequest(String xid, String why) {
        return new Request("rollback", "transactions/{xid}/rollback", xid,
                Json.object("why", why, "wait_ms", ROLLBACK_WAIT)).waiting(ROLLBACK_WAIT);
    }

    /** Returns the state of a transaction or message. "Not found" does not mean a rollback: records expire. */
    public State state(String xid) {
        return State.of(coordinator.send(stateRequest(xid)));
    }

    static Request stateRequest(String xid) {
        return new Request("status", "transactions/{xid}", xid, null).harmless();
    }

    /** Describes a TCC branch of the thread's transaction, with the participant's URL. */
    public Tcc tcc(String url) {
        return new Tcc(this, url);
    }

    /** Describes a run of a deployed saga. */
    public Saga saga(String machine) {
        return new Saga(this, "machine", machine);
    }

    /** Describes a run of a saga whose definition is this JSON text. */
    public Saga sagaOf(String definition) {
        return new Saga(this, "definition", new Json.Raw(definition));
    }

    /** Describes a saga's waiting step, to answer it with the thread's transaction. */
    public Saga.WaitingStep step(String name) {
        return new Saga.WaitingStep(this, name);
    }

    /** The application's JSON library has encoded only the user's values in data. */
    void sendToSagas(String verb, Map<String, Object> data, Map<String, String> headers) {
        var delivery = Json.object("mode", "MSG", "to", "sagas:" + verb, "data", data, "headers", headers);
        register(requireTransaction(), delivery, null);
    }

    /** Returns the state of a saga, with its data. */
    public State sagaState(String xid) {
        return State.of(coordinator.send(new Request("status", "sagas/{xid}", xid, null).harmless()));
    }

    /** Describes a message that is independent of the thread's transaction. */
    public Message message(String name) {
        return new Message(this, name);
    }

    /** Adds a delivery to the thread's transaction. The coordinator delivers it on commit, and drops it on rollback. */
    public void send(Delivery delivery) {
        send(requireTransaction(), delivery);
    }

    void send(Scope scope, Delivery delivery) {
        Map<String, Object> branch = delivery.members(this);
        branch.put("mode", "MSG");
        register(scope, branch, null);
    }

    /**
     * Cancels a delayed message, or throws RejectedException if it is too late.
     *
     * @param remaining whether to drop the deliveries that are not due, even if others were made
     */
    public void cancelMessage(String xid, boolean remaining) {
        checkIndependent("cancelling a message");
        coordinator.send(new Request("cancel", "messages/{xid}/cancel", xid,
                Json.object("remaining", remaining ? true : null)));
    }

    void checkIndependent(String call) {
        Escapes.checkIndependent(call, framework.isInLocalTransaction());
    }

    /** Returns the new branch's id. */
    String register(Scope scope, Map<String, Object> branch, Duration lockWait) {
        return Context.asWork(scope.start("the registration of a branch is still in flight"), () -> {
            scope.receipts().addEffect(coordinator);
            try {
                return Json.text(coordinator.send(new Request("new branch", "transactions/{xid}/branches", scope.xid(),
                        branch).key(null).waiting(lockWait)), "branch");
            } catch (ConflictException | RejectedException e) {
                scope.receipts().removeEffect();
                throw e;
            } catch (UnknownOutcomeException e) {
                // The branch may exist, and a commit would confirm a try that never ran.
                abandon(scope, "the registration of a branch has an unknown outcome");
                throw e;
            }
        });
    }

    /** Waits for reports to the coordinator that are still on their way. */
    @Override
    public void close() {
        Clients.remove(this);
        coordinator.close();
    }

    Coordinator coordinator() {
        return coordinator;
    }

    String application() {
        return application;
    }

    Framework framework() {
        return framework;
    }

    /** Returns the mapper for the application's data. */
    public JsonMapper json() {
        return json;
    }

    Json.Raw encode(Object data) {
        return data == null ? null : new Json.Raw(json.write(data));
    }

    /** Configures a client. Each option may be left out, or be null. */
    public static final class Builder {
        private String coordinatorUrl;
        private String token;
        private Path tokenFile;
        private SSLContext tls;
        private String application;
        private Duration retryTime;
        private JsonMapper json = JsonMapper.BASIC;
        private Framework framework = new Framework() { };
        private boolean outside;
        private List<String> noReceipts;
        private List<Class<? extends Exception>> declines = List.of();

        private Builder() { }

        /**
         * Sets the coordinator's URL, or that of each node, with commas. The default is {@code TREATY_COORDINATOR_URL}, or
         * else {@code TREATY_SERVER}, or else {@code http://127.0.0.1:7091}.
         */
        public Builder coordinatorUrl(String url) {
            coordinatorUrl = url;
            return this;
        }

        /** Sets the API token. Without it and a file, {@code TREATY_TOKEN} or {@code TREATY_TOKEN_FILE} applies. */
        public Builder token(String value) {
            token = value;
            return this;
        }

        /** Sets a file with the token, which is read for each request. */
        public Builder tokenFile(Path file) {
            tokenFile = file;
            return this;
        }

        /** Replaces the files {@code TREATY_CA_FILE}, {@code TREATY_CERT} and {@code TREATY_KEY}. */
        public Builder tls(SSLContext context) {
            tls = context;
            return this;
        }

        /** Sets this service's name in the console and in logs. */
        public Builder application(String name) {
            application = name;
            return this;
        }

        /** Sets how long a request is repeated. The default is 30 seconds. */
        public Builder retryTime(Duration time) {
            retryTime = time;
            return this;
        }

        /** Sets the mapper for the application's data. The default is {@link JsonMapper#BASIC}. */
        public Builder json(JsonMapper mapper) {
            json = Objects.requireNonNullElse(mapper, json);
            return this;
        }

        /** Connects blocks to a framework. */
        public Builder framework(Framework value) {
            framework = Objects.requireNonNullElse(value, framework);
            return this;
        }

        /** Lets threads without a context write outside global transactions, as {@code TREATY_OUTSIDE=yes} does. */
        public Builder outside(boolean value) {
            outside = value;
            return this;
        }

        /**
         * Lists the targets that give no receipts: origins with an optional path, RPC services, or
         * {@code service/method}. The default is {@code TREATY_NO_RECEIPTS}.
         */
        public Builder noReceipts(List<String> targets) {
            noReceipts = targets;
            return this;
        }

        /**
         * Lists the application's exceptions that mean "no", with their subclasses. In a try or a saga's action they
         * count as a {@link RefusedException}, unless they wrap a lock conflict. Barriers use the list of the
         * starter's client, or else that of the process's first one.
         */
        public Builder declines(List<Class<? extends Exception>> types) {
            declines = types == null ? List.of() : List.copyOf(types);
            return this;
        }

        /** Returns the client, which does not connect yet. */
        public Treaty build() {
            boolean given = token != null || tokenFile != null;
            var options = new Coordinator.Options(application, outside, new NoReceipts(noReceipts != null ? noReceipts
                    : List.of(Objects.toString(Variables.get("TREATY_NO_RECEIPTS"), "").split(","))), declines);
            var client = new Treaty(this, new Coordinator(
                    Origins.parse("the coordinator's servers", Variables.coordinatorUrls(coordinatorUrl)),
                    given ? token : Variables.get("TREATY_TOKEN"), given ? tokenFile : file("TREATY_TOKEN_FILE"),
                    tls != null ? tls : Tls.context(file("TREATY_CA_FILE"), file("TREATY_CERT"), file("TREATY_KEY")),
                    Objects.requireNonNullElse(retryTime, Duration.ofSeconds(30)), options));
            Clients.add(client, Treaty::coordinator);
            return client;
        }

        private static Path file(String name) {
            return Variables.get(name) == null ? null : Path.of(Variables.get(name));
        }
    }
}

package treaty;

import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;
import treaty.internal.Context;
import treaty.internal.Coordinator.Request;
import treaty.internal.Json;

/**
 * A saga to start, from {@link Treaty#saga} or {@link Treaty#sagaOf}. Inside a transaction, use
 * {@link #startOnCommit}. {@link #start} is independent of it, and so is refused, except in {@link Treaty#outside}.
 */
public final class Saga {
    private final Treaty treaty;
    private final Map<String, Object> members;
    private final Map<String, String> headers = new LinkedHashMap<>();
    private String idempotencyKey;
    private Duration wait;

    Saga(Treaty treaty, String source, Object value) {
        this.treaty = treaty;
        this.members = Json.object(source, value, "application", treaty.application());
    }

    /** Selects the machine's version. The default is the newest. */
    public Saga version(String version) {
        return set("version", version);
    }

    /** Sets a key, such as the order's id, that makes a second start return the first run. */
    public Saga businessKey(String key) {
        return set("business_key", key);
    }

    /** Does the same for a saga without a business key. The default is a random key. */
    public Saga idempotencyKey(String key) {
        idempotencyKey = key;
        return this;
    }

    /** Sets the initial data, which must become a JSON object. */
    public Saga input(Object data) {
        return set("input", treaty.encode(data));
    }

    /** Adds a header to each call of a step. */
    public Saga header(String name, String value) {
        headers.put(name, value);
        return set("headers", headers);
    }

    /** Sets the time after which an unfinished saga is compensated. */
    public Saga deadline(Duration time) {
        return set("deadline_ms", time);
    }

    /** Sets how long {@link #start} waits for the saga's end, at most a minute. */
    public Saga waitFor(Duration time) {
        wait = time;
        return set("wait_ms", time);
    }

    private Saga set(String name, Object value) {
        members.putAll(Json.object(name, value));
        return this;
    }

    /**
     * Starts the saga. The state says whether it is still running, has succeeded or was compensated.
     *
     * @throws UnknownOutcomeException start it again with the same business key, or else the exception's key
     */
    public State start() {
        treaty.checkIndependent(Context.current().scope().xid() == null ? "starting a saga"
                : "starting a saga with start() in place of startOnCommit()");
        var request = new Request("saga start", "sagas", null, members).waiting(wait);
        if (idempotencyKey != null || !members.containsKey("business_key")) {
            request.key(idempotencyKey);
        }
        return State.of(treaty.coordinator().send(request));
    }

    /**
     * Starts the saga if and only if the thread's transaction commits. Find the run by its business key.
     *
     * @throws RejectedException if the coordinator would refuse this start now
     */
    public void startOnCommit() {
        if (wait != null || idempotencyKey != null) {
            throw new IllegalStateException("a saga that starts with the commit has no waitFor and no idempotencyKey;"
                    + " give it a businessKey");
        }
        var start = new LinkedHashMap<>(members);
        start.remove("headers");
        treaty.sendToSagas("start", start, headers);
    }

    /** A saga's step that waits for an answer, from {@link Treaty#step}. Set its xid or its business key. */
    public static final class WaitingStep {
        private final Treaty treaty;
        private final Map<String, Object> members;

        WaitingStep(Treaty treaty, String name) {
            this.treaty = treaty;
            this.members = Json.object("step", name);
        }

        /** Identifies the saga by its xid. */
        public WaitingStep xid(String xid) {
            return set("xid", xid);
        }

        /** Identifies the saga by its business key. */
        public WaitingStep businessKey(String key) {
            return set("business_key", key);
        }

        /** Sets the saga's name, which tells apart the sagas of one business key. */
        public WaitingStep machine(String name) {
            return set("machine", name);
        }

        /** Sets a text for the history, which is also the message of a refusal. */
        public WaitingStep reason(String text) {
            return set("reason", text);
        }

        private WaitingStep set(String name, Object value) {
            members.putAll(Json.object(name, value));
            return this;
        }

        /**
         * Completes the step if and only if the thread's transaction commits.
         *
         * @throws RejectedException if the saga would refuse this answer now
         */
        public void completeOnCommit(Object result) {
            answer("complete", Json.object("result", treaty.encode(result)));
        }

        /**
         * Refuses the step with the name of an error, if and only if the thread's transaction commits.
         *
         * @throws RejectedException if the saga would refuse this answer now
         */
        public void refuseOnCommit(String error) {
            answer("refuse", Json.object("error", error));
        }

        private void answer(String verb, Map<String, Object> answer) {
            answer.putAll(members);
            treaty.sendToSagas(verb, answer, Map.of());
        }
    }
}

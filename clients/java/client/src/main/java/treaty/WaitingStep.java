package treaty;

import java.util.Map;
import treaty.internal.Json;

/** A saga's step that waits for an answer, from {@link Treaty#step}. Set its xid or its business key. */
public final class WaitingStep {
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

package treaty;

import java.time.Duration;

/**
 * A TCC participant's calls to an outside service, such as a card provider. Each runs after the barrier's local
 * transaction has committed, and again for a repeated call, so pass {@link Participant.Call#key} as the idempotency key.
 */
public interface Provider {
    /** Follows the try, and its result, unless null, is the try's response. It declines with a {@link RefusedException}. */
    Object authorize(Participant.Call call) throws Exception;

    /** Follows the confirm. */
    void capture(Participant.Call call) throws Exception;

    /** Follows the cancel, and an authorization that a cancel has overtaken. It must succeed for an unknown key. */
    void release(Participant.Call call) throws Exception;

    /**
     * Returns the time after which a call is interrupted, by default a minute. It may outlast the try, because a late
     * authorization can be released only after its answer.
     */
    default Duration timeout() {
        return Duration.ofMinutes(1);
    }
}

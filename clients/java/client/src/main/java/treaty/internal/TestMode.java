package treaty.internal;

import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;

/** The switch of the test mode. The test's name is CLASS.METHOD, or null between tests. */
public record TestMode(StandIn standIn, String testName) {
    /** Is null unless the mode is on. Only the JUnit extension sets it. */
    public static final AtomicReference<TestMode> CURRENT = new AtomicReference<>();

    /** Answers a request in the coordinator's place, or throws its error. */
    public interface StandIn {
        Map<String, Object> answer(String action, String path, String xid, String key, Map<String, Object> body);
    }

    public static boolean isOn() {
        return CURRENT.get() != null;
    }
}

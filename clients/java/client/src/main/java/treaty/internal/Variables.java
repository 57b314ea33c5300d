package treaty.internal;

import java.util.List;
import java.util.stream.Stream;

/** Reads the package's environment variables. An empty one is unset. */
public final class Variables {
    private Variables() { }

    /** Returns the value, or null. */
    public static String get(String name) {
        String value = System.getenv(name);
        return value == null || value.isEmpty() ? null : value;
    }

    /** Returns the coordinator's URLs. The option, which may be null, wins over both variables. */
    public static List<String> coordinatorUrls(String option) {
        return List.of(Stream.of(option, get("TREATY_COORDINATOR_URL"), get("TREATY_SERVER"))
                .filter(list -> list != null && !list.isEmpty()).findFirst().orElse("http://127.0.0.1:7091").split(","));
    }
}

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

    /** Checks TREATY_COMPAT. Each part of the package that a program can use alone calls it at its start. */
    public static void checkCompat() {
        checkCompat(get("TREATY_COMPAT"));
    }

    /** Checks a value of TREATY_COMPAT, which may be null. */
    public static void checkCompat(String value) {
        if (value != null && !value.isBlank() && !value.strip().equals("0.9")) {
            throw new IllegalStateException("TREATY_COMPAT asks for a behaviour that Treaty no longer has; follow the"
                    + " upgrade steps in the changelog, and unset it");
        }
    }
}

package treaty.internal;

import java.util.ArrayList;
import java.util.List;

/** The targets of TREATY_NO_RECEIPTS. Each is an origin with an optional path, or an RPC service with an optional method. */
public final class NoReceipts {
    private final List<String> prefixes = new ArrayList<>();

    /** The error leaves a malformed entry out, because it may hold a password. */
    public NoReceipts(List<String> entries) {
        for (String entry : entries.stream().map(String::strip).filter(text -> !text.isEmpty()).toList()) {
            if (isUrlPrefix(entry)) {
                prefixes.add(Origins.withPath(entry).replaceFirst("/*$", "/"));
            } else if (entry.matches("/?[A-Za-z_][\\w.$]*(/[\\w$]*)?")) {
                prefixes.add(entry.replaceFirst("^/", "").replaceFirst("/*$", "/"));
            } else {
                throw new IllegalArgumentException("entry " + (prefixes.size() + 1) + " of TREATY_NO_RECEIPTS"
                        + " (treaty.no-receipts) is not of the form http[s]://host[:port][/path] or service[/method]");
            }
        }
    }

    private static boolean isUrlPrefix(String entry) {
        String origin = entry.matches("\\w+://[^/@?#*]+(/[^?#*]*)?") ? Origins.of(entry) : null;
        String port = origin == null ? "" : origin.substring(origin.lastIndexOf(':') + 1);
        return port.matches("\\d{1,5}") && Integer.parseInt(port) <= 65535;
    }

    /** The target comes from {@link Origins#withPath}, or is service/method. A prefix matches whole segments. */
    public boolean lists(String target) {
        return prefixes.stream().anyMatch((target + "/")::startsWith);
    }
}

package treaty.internal;

import java.lang.System.Logger.Level;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;

/** Chooses between the two names of the coordinator's address. The new one selects level 0.9 for the whole JVM. */
public final class Address {
    private static final Set<String> WARNED = ConcurrentHashMap.newKeySet();
    private static volatile boolean impliesLevel;

    /** The URLs of the variables, or none. */
    public static final List<String> OF_ENVIRONMENT = select("TREATY_SERVER", split(System.getenv("TREATY_SERVER")),
            "TREATY_COORDINATOR_URL", split(System.getenv("TREATY_COORDINATOR_URL")));

    private Address() { }

    static boolean impliesLevel() {
        return impliesLevel;
    }

    /** Splits a list with commas, which may be null. */
    public static List<String> split(String list) {
        return list == null || list.isEmpty() ? List.of() : List.of(list.split(","));
    }

    /** The old setting wins if the two differ. Otherwise the new one selects the level. An empty list is unset. */
    public static List<String> select(String oldName, List<String> oldUrls, String newName, List<String> newUrls) {
        if (newUrls.isEmpty()) {
            return oldUrls;
        }
        if (oldUrls.isEmpty() || nodes(oldUrls).equals(nodes(newUrls))) {
            impliesLevel = true;
            return newUrls;
        }
        // Spring passes the variables on as options, which must not warn again.
        if (WARNED.add(nodes(oldUrls) + " " + nodes(newUrls))) {
            Coordinator.LOG.log(Level.WARNING, oldName + " and " + newName + " differ, so " + newName
                    + " is ignored, and selects no level; unset " + oldName);
        }
        return oldUrls;
    }

    private static Set<String> nodes(List<String> urls) {
        return urls.stream().filter(url -> !url.isBlank())
                .map(url -> url.strip().toLowerCase(Locale.ROOT).replaceFirst("/+$", ""))
                .map(url -> url.replaceFirst(url.startsWith("https:") ? ":443$" : ":80$", ""))
                .collect(Collectors.toSet());
    }
}

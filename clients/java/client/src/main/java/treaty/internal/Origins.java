package treaty.internal;

import java.net.URI;
import java.net.URISyntaxException;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;

/** Normalizes the scheme, host and port of URLs. */
public final class Origins {
    private Origins() { }

    /** Returns null unless the URL is an http or https URL. */
    public static String of(URI url) {
        String scheme = String.valueOf(url.getScheme()).toLowerCase(Locale.ROOT);
        String authority = url.getRawAuthority(); // getHost() is null for a name with an underscore
        if (authority == null || !scheme.equals("http") && !scheme.equals("https")) {
            return null;
        }
        String host = authority.substring(authority.lastIndexOf('@') + 1).toLowerCase(Locale.ROOT);
        return scheme + "://" + host + (host.matches(".*:\\d+") ? "" : scheme.equals("http") ? ":80" : ":443");
    }

    /** Returns null unless the text is an http or https URL. */
    public static String of(String url) {
        try {
            return of(new URI(url));
        } catch (URISyntaxException e) {
            return null;
        }
    }

    /** Feign's URLs may have characters that URI rejects, but only after the origin. A load balancer's may be lb://. */
    public static String lenient(String url) {
        return of(url.replaceFirst("^(\\w+://[^/?#]*).*", "$1").replaceFirst("^lb:", "http:"));
    }

    /** Returns the origin and the path, without credentials or a query. */
    public static String withPath(String url) {
        return lenient(url) + url.replaceFirst("(?s)^\\w+://[^/?#]*([^?#]*).*", "$1");
    }

    /** Parses a setting. The error leaves the text out, because it may hold a password. */
    public static List<String> parse(String setting, List<String> texts) {
        List<String> origins = new ArrayList<>();
        for (String text : texts) {
            String origin = text.strip().matches("\\w+://[^/@?#]+/?") ? of(text.strip()) : null;
            if (origin == null) {
                throw new IllegalArgumentException("entry " + (origins.size() + 1) + " of " + setting
                        + " is not of the form http[s]://host[:port]");
            }
            origins.add(origin);
        }
        return List.copyOf(origins);
    }
}

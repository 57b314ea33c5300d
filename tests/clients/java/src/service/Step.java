package service;

import java.time.Duration;
import java.util.List;
import java.util.Map;

/** A JSON object of the harness. A missing member is null, false or empty. */
record Step(Map<?, ?> members) {
    Object get(String name) {
        return members == null ? null : members.get(name);
    }

    String text(String name) {
        return (String) get(name);
    }

    boolean flag(String name) {
        return Boolean.TRUE.equals(get(name));
    }

    Duration time(String name) {
        return get(name) instanceof Number ms ? Duration.ofMillis(ms.longValue()) : null;
    }

    Step object(String name) {
        return new Step((Map<?, ?>) get(name));
    }

    List<String> texts(String name) {
        return list(name).stream().map(String.class::cast).toList();
    }

    List<Step> objects(String name) {
        return list(name).stream().map(item -> new Step((Map<?, ?>) item)).toList();
    }

    List<?> list(String name) {
        return get(name) instanceof List<?> items ? items : List.of();
    }
}

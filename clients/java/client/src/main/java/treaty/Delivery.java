package treaty;

import java.time.Duration;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.Map;
import treaty.internal.Json;

/** The part of a message that goes to one consumer or topic. */
public final class Delivery {
    private final Map<String, Object> options;
    private final Map<String, String> headers = new LinkedHashMap<>();
    private final Object data;

    private Delivery(String kind, String target, Object data) {
        this.options = Json.object(kind, target);
        this.data = data;
    }

    /** Delivers data as JSON to a URL, or to an agent's consumer {@code msg:NAME}. */
    public static Delivery to(String target, Object data) {
        return new Delivery("to", target, data);
    }

    /** Delivers data as JSON to each subscriber of a topic. */
    public static Delivery topic(String topic, Object data) {
        return new Delivery("topic", topic, data);
    }

    /** Puts the deliveries that share this key and a target in order. */
    public Delivery key(String key) {
        return set("key", key);
    }

    /** Adds a header. */
    public Delivery header(String name, String value) {
        headers.put(name, value);
        return set("headers", headers);
    }

    /** Delays the delivery, counted from the commit. */
    public Delivery delay(Duration time) {
        return set("deliver_after_ms", time);
    }

    /** Sets the pauses before each retry, after which it is a dead letter. By default it is retried without end. */
    public Delivery schedule(Duration... pauses) {
        return set("schedule_ms", Arrays.stream(pauses).map(Duration::toMillis).toList());
    }

    /** Declares a URL that sends no receipt, such as a partner's webhook. */
    public Delivery withoutReceipt() {
        return set("receipt", false);
    }

    private Delivery set(String name, Object value) {
        options.putAll(Json.object(name, value));
        return this;
    }

    boolean isKeyed() {
        return options.containsKey("key");
    }

    Map<String, Object> members(Treaty treaty) {
        Map<String, Object> members = Json.object("data", treaty.encode(data));
        members.putAll(options);
        return members;
    }
}

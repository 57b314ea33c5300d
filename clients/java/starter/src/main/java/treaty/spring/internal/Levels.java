package treaty.spring.internal;

import java.util.List;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.env.Environment;
import treaty.internal.Address;
import treaty.internal.Compat;

/** Reads the properties that select the level, also for the beans that Spring creates before the client. */
public final class Levels {
    private Levels() { }

    public static Compat of(Environment environment) {
        servers(environment);
        return Compat.lenient(environment.getProperty("treaty.compat"));
    }

    /** Returns the coordinator's URLs, or none. Those of {@code treaty.coordinator-url} select the JVM's level. */
    public static List<String> servers(Environment environment) {
        return Address.select("treaty.server", list(environment, "treaty.server"),
                "treaty.coordinator-url", list(environment, "treaty.coordinator-url"));
    }

    private static List<String> list(Environment environment, String property) {
        return Binder.get(environment).bind(property, Bindable.listOf(String.class)).orElse(List.of());
    }
}

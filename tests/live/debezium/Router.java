import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.format.Json;
import java.io.IOException;
import java.util.Properties;

/** Runs Debezium's embedded engine with the properties NAME=VALUE of its arguments, and prints each event. */
public final class Router {
    private Router() { }

    public static void main(String[] arguments) throws IOException {
        var properties = new Properties();
        for (String argument : arguments) {
            String[] parts = argument.split("=", 2);
            properties.setProperty(parts[0], parts[1]);
        }
        try (var engine = DebeziumEngine.create(Json.class).using(properties)
                .notifying(event -> System.out.println("event " + event.destination() + " " + event.value())).build()) {
            engine.run();
        }
    }
}

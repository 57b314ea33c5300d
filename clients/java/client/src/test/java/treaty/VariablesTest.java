package treaty;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import treaty.internal.Variables;

/** The variables for the address. A JVM cannot change its environment, so each case starts one. */
final class VariablesTest {
    /** Prints the address without an option and with one. */
    public static void main(String[] arguments) {
        System.out.println(Variables.coordinatorUrls(null) + " " + Variables.coordinatorUrls("http://option"));
    }

    private static List<String> output(Map<String, String> variables) throws Exception {
        var builder = new ProcessBuilder(Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"), VariablesTest.class.getName());
        builder.environment().clear();
        builder.environment().putAll(variables);
        return new String(builder.redirectErrorStream(true).start().getInputStream().readAllBytes(), UTF_8).lines().toList();
    }

    @Test
    void anOptionWinsOverTheCoordinatorsUrlAndThatOverTheServer() throws Exception {
        assertEquals(List.of("[http://127.0.0.1:7091] [http://option]"), output(Map.of()));
        assertEquals(List.of("[http://a, http://b] [http://option]"),
                output(Map.of("TREATY_COORDINATOR_URL", "http://a,http://b", "TREATY_SERVER", "http://c")));
        assertEquals(List.of("[http://c] [http://option]"),
                output(Map.of("TREATY_COORDINATOR_URL", "", "TREATY_SERVER", "http://c")));
    }
}

package treaty;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.nio.file.Path;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.Test;
import treaty.grpc.TreatyClientInterceptor;
import treaty.grpc.TreatyServerInterceptor;
import treaty.internal.Variables;

/** The variables for the address, and TREATY_COMPAT. A JVM cannot change its environment, so each case starts one. */
final class VariablesTest {
    private static final List<Action<Exception>> PARTS = List.of(
            () -> Treaty.builder().tls(SSLContext.getDefault()).build(), () -> new Barrier(null, JsonMapper.BASIC),
            () -> new Once(null), TreatyClientInterceptor::new, TreatyServerInterceptor::join);

    /** Prints the address without an option and with one, or how each part starts. */
    public static void main(String[] arguments) throws Exception {
        if (arguments[0].equals("address")) {
            System.out.println(Variables.coordinatorUrls(null) + " " + Variables.coordinatorUrls("http://option"));
            return;
        }
        for (Action<Exception> part : PARTS) {
            try {
                part.run();
                System.out.println("starts");
            } catch (IllegalStateException e) {
                System.out.println(e.getMessage());
            }
        }
    }

    private static List<String> output(String what, Map<String, String> variables) throws Exception {
        var builder = new ProcessBuilder(Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"), VariablesTest.class.getName(), what);
        builder.environment().clear();
        builder.environment().putAll(variables);
        return new String(builder.redirectErrorStream(true).start().getInputStream().readAllBytes(), UTF_8).lines().toList();
    }

    @Test
    void anOptionWinsOverTheCoordinatorsUrlAndThatOverTheServer() throws Exception {
        assertEquals(List.of("[http://127.0.0.1:7091] [http://option]"), output("address", Map.of()));
        assertEquals(List.of("[http://a, http://b] [http://option]"),
                output("address", Map.of("TREATY_COORDINATOR_URL", "http://a,http://b", "TREATY_SERVER", "http://c")));
        assertEquals(List.of("[http://c] [http://option]"),
                output("address", Map.of("TREATY_COORDINATOR_URL", "", "TREATY_SERVER", "http://c")));
    }

    @Test
    void eachPartRefusesToStartWithAnotherBehaviour() throws Exception {
        for (String value : List.of("0.8", "yes")) {
            assertEquals(Collections.nCopies(PARTS.size(), "TREATY_COMPAT asks for a behaviour that Treaty no longer has;"
                    + " follow the upgrade steps in the changelog, and unset it"), output("parts", Map.of("TREATY_COMPAT", value)));
        }
        for (String value : List.of("", " 0.9 ")) {
            assertEquals(Collections.nCopies(PARTS.size(), "starts"), output("parts", Map.of("TREATY_COMPAT", value)));
        }
    }
}

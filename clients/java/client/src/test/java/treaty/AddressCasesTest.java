package treaty;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.lang.reflect.Field;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.Test;
import treaty.internal.Clients;
import treaty.internal.Coordinator;

/** Runs address_cases.txt. A level lasts, so each row has its own JVM. */
final class AddressCasesTest {
    private static final List<String> VARIABLES = List.of("TREATY_COORDINATOR_URL", "TREATY_SERVER", "TREATY_COMPAT");
    private static final Pattern WARNING = Pattern.compile("( differ, )|set TREATY_COORDINATOR_URL");

    private static String given(String cell) {
        return cell.equals("-") ? null : cell;
    }

    /** Prints the results for the options. */
    public static void main(String[] options) throws Exception {
        Coordinator client = Treaty.builder().coordinatorUrl(given(options[0])).compat(given(options[2]))
                .servers(given(options[1]) == null ? null : List.of(options[1])).tls(SSLContext.getDefault())
                .build().coordinator();
        client.warnIfLevelIsUnset();
        Field servers = Coordinator.class.getDeclaredField("servers");
        servers.setAccessible(true);
        String host = URI.create(((List<?>) servers.get(client)).get(0).toString()).getHost();
        System.out.print(host + " " + client.compat() + " " + Clients.coordinator().compat());
        Runtime.getRuntime().halt(System.out.checkError() ? 1 : 0); // an exit would wait for the HTTP client's thread
    }

    @Test
    void theSettingsSelectAnAddressAndALevel() throws Exception {
        for (String line : Files.readAllLines(Path.of("../../address_cases.txt"))) {
            if (line.startsWith("#")) {
                continue;
            }
            List<String> cells = List.of(line.split(" +"));
            var command = new ArrayList<>(List.of(Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                    "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"), getClass().getName()));
            command.addAll(cells.subList(3, 6));
            var builder = new ProcessBuilder(command);
            for (int i = 0; i < VARIABLES.size(); i++) {
                builder.environment().put(VARIABLES.get(i), cells.get(i).replaceFirst("^-", ""));
            }
            Process child = builder.start();
            String log = new String(child.getErrorStream().readAllBytes(), StandardCharsets.UTF_8);
            String results = new String(child.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
            List<String> warnings = WARNING.matcher(log).results().map(m -> m.group(1) != null ? "differ" : "unset").toList();
            assertEquals(String.join(" ", cells.subList(6, 10)),
                    results + " " + (warnings.isEmpty() ? "-" : String.join(",", warnings)), line + "\n" + log);
        }
    }
}

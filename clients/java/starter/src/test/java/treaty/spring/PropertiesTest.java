package treaty.spring;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.springframework.core.env.StandardEnvironment.SYSTEM_ENVIRONMENT_PROPERTY_SOURCE_NAME;

import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import treaty.Treaty;

/** The coordinator's address, from the property or from either variable. */
final class PropertiesTest {
    @ImportAutoConfiguration(TreatyAutoConfiguration.class)
    static class Application { }

    /** As in a file, the properties rank below the variables. */
    private static ConfigurableApplicationContext start(Map<String, Object> variables, String... properties) {
        var environment = new StandardEnvironment();
        environment.getPropertySources().replace(SYSTEM_ENVIRONMENT_PROPERTY_SOURCE_NAME,
                new SystemEnvironmentPropertySource(SYSTEM_ENVIRONMENT_PROPERTY_SOURCE_NAME, variables));
        return new SpringApplicationBuilder(Application.class).web(WebApplicationType.NONE).lazyInitialization(true)
                .environment(environment).properties(properties).run();
    }

    private static boolean isReady(Map<String, Object> variables, String... properties) {
        try (var context = start(variables, properties)) {
            return context.getBean(Treaty.class).isReady();
        }
    }

    private static HttpServer coordinator(int status) throws IOException {
        HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        server.createContext("/readyz", exchange -> {
            exchange.sendResponseHeaders(status, -1);
            exchange.close();
        });
        server.start();
        return server;
    }

    @Test
    void theServersVariableIsTheAddressUnlessTheCoordinatorsUrlIsSet() throws IOException {
        List<HttpServer> servers = List.of(coordinator(200), coordinator(503));
        String ready = "http://127.0.0.1:" + servers.get(0).getAddress().getPort();
        String standby = "http://127.0.0.1:" + servers.get(1).getAddress().getPort();
        try {
            assertTrue(isReady(Map.of("TREATY_SERVER", standby + "," + ready)));
            assertTrue(isReady(Map.of("TREATY_SERVER", ready, "TREATY_COORDINATOR_URL", "")));
            assertFalse(isReady(Map.of("TREATY_SERVER", ready, "TREATY_COORDINATOR_URL", standby)));
            assertTrue(isReady(Map.of("TREATY_SERVER", standby), "treaty.coordinator-url=" + ready));
        } finally {
            servers.forEach(server -> server.stop(0));
        }
    }
}

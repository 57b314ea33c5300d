package service;

import com.zaxxer.hikari.HikariDataSource;
import java.net.URI;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import javax.sql.DataSource;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.cloud.openfeign.EnableFeignClients;
import org.springframework.cloud.openfeign.FeignClient;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Lazy;
import org.springframework.http.client.SimpleClientHttpRequestFactory;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.client.RestClient;
import org.springframework.web.client.RestTemplate;
import org.springframework.web.servlet.config.annotation.WebMvcConfigurationSupport;
import org.springframework.web.servlet.function.RouterFunction;
import org.springframework.web.servlet.function.ServerResponse;
import treaty.Barrier;
import treaty.LocalTransactions;
import treaty.Once;
import treaty.Participant;
import treaty.RefusedException;
import treaty.Treaty;
import treaty.internal.TestMode;
import treaty.spring.SpringTransactions;
import treaty.spring.TreatyRoutes;

/** The Java test service of the client packages' cases; tests/clients/README.md has its contract. */
@SpringBootApplication
@EnableFeignClients
public class Service {
    static final String OWN_URL = "http://127.0.0.1:" + System.getenv("PORT");
    /** The shop is on PostgreSQL wherever that has no proxy. */
    static final String SHOP_DATABASE = System.getenv("POOLER") != null
            || System.getenv("POSTGRESQL_URL").equals(System.getenv("POSTGRESQL_PROXY_URL")) ? "postgresql" : "mysql";
    static final List<String> VARIANTS =
            System.getenv("LONG") == null ? List.of() : List.of("postgresql-jdbc", "mysql-jdbc");

    private static final RestClient PLAIN =
            RestClient.builder().requestFactory(new SimpleClientHttpRequestFactory()).build();

    record Barriers(Map<String, Barrier> byName) { }

    @FeignClient(name = "peer", url = "http://unused.invalid")
    interface Peer {
        @PostMapping
        Map<String, Object> post(URI url, @RequestBody Object body);

        @GetMapping
        Map<String, Object> get(URI url);
    }

    /** Through PgBouncer the service replaces Boot's MVC configuration, as older applications do. */
    @Configuration
    @ConditionalOnProperty("pooler")
    static class OwnMvc extends WebMvcConfigurationSupport { }

    public static void main(String[] arguments) {
        if (System.getenv("TEST_MODE") != null) { // the extension's stand-in needs JUnit
            TestMode.CURRENT.set(new TestMode((action, path, xid, key, body) -> Map.of("xid", "test:1:1", "finished", true,
                    "status", Map.of("commit", "Committed", "rollback", "Rollbacked").getOrDefault(action, "Begin")),
                    null));
        }
        var application = new SpringApplication(Service.class);
        application.setDefaultProperties(Map.of("server.address", "127.0.0.1", "server.port", "${PORT}",
                "treaty.origins", "${PEERS}," + OWN_URL, "treaty.data-sources", "postgresql,mysql,shopPool",
                "spring.data.jpa.repositories.enabled", "false", "spring.flyway.enabled", "false",
                "spring.main.lazy-initialization", "true", "logging.level.root", "warn"));
        application.run(arguments);
    }

    @Bean
    DataSource postgresql() {
        return Pools.of("POSTGRESQL_PROXY_URL", 2);
    }

    @Bean
    DataSource mysql() {
        return Pools.of("MYSQL_PROXY_URL", 2);
    }

    @Bean
    DataSource shopPool() {
        return Pools.of(SHOP_DATABASE.equals("mysql") ? "MYSQL_PROXY_URL" : "POSTGRESQL_PROXY_URL", 30);
    }

    @Bean
    Once once(DataSource shopPool) {
        return new Once(shopPool);
    }

    /** Boot's builder is reached by name, because its package depends on the version. */
    @Bean
    @SuppressWarnings("removal") // RestTemplate, in Boot 4
    RestTemplate restTemplate(BeanFactory beans) throws ReflectiveOperationException {
        Object builder = beans.getBean("restTemplateBuilder");
        return (RestTemplate) builder.getClass().getMethod("build").invoke(builder);
    }

    @Bean
    @Lazy(false)
    Barriers barriers(Treaty treaty) {
        Map<String, Barrier> barriers = new HashMap<>();
        Map.of("postgresql", "POSTGRESQL_URL", "mysql", "MYSQL_URL").forEach((name, variable) -> {
            DataSource pool = refilling(Pools.of(variable, 5));
            var barrier = new Barrier(new SpringTransactions(new JdbcTransactionManager(pool), pool), treaty.json());
            barrier.createTable();
            barriers.put(name, barrier);
            barriers.put(name + "-jdbc", new Barrier(LocalTransactions.of(pool), treaty.json()));
            DataSource hooked = treaty.hook(refilling(Pools.of(variable.replace("_URL", "_PROXY_URL"), 10)));
            barriers.put(name + "-hooked",
                    new Barrier(new SpringTransactions(new JdbcTransactionManager(hooked), hooked), treaty.json()));
        });
        return new Barriers(barriers);
    }

    @Bean
    RouterFunction<ServerResponse> participants(Barriers barriers, Steps steps) {
        Participant.Operation operation = call -> operate(call, steps);
        return barriers.byName().entrySet().stream().map(entry -> TreatyRoutes.participant(
                        "/participant/" + entry.getKey(), entry.getValue().participant().onTry(operation)
                                .onConfirm(operation).onCancel(operation).onAction(operation).onCompensate(operation))
                        .and(TreatyRoutes.participant("/participant/" + entry.getKey() + "-provider",
                                entry.getValue().participant().onTry(operation).onConfirm(operation).onCancel(operation)
                                        .provider(new Bank(Duration.ofMinutes(1)))))
                        .and(TreatyRoutes.participant("/participant/" + entry.getKey() + "-impatient",
                                entry.getValue().participant().provider(new Bank(Duration.ofMillis(200)))))
                        .and(TreatyRoutes.checkBack("/check/" + entry.getKey(), entry.getValue())))
                .reduce(RouterFunction::and).orElseThrow();
    }

    /** Without a minimum, HikariCP replaces no closed connection for a thread that already waits. */
    private static DataSource refilling(HikariDataSource pool) {
        pool.setMinimumIdle(1);
        return pool;
    }

    private static Object operate(Participant.Call call, Steps steps) throws Exception {
        var data = new Step(call.data(Map.class));
        work(call.connection(), call.xid(), call.op(), data);
        if (data.get("steps") != null) {
            return steps.answer(data);
        }
        if (data.text("call") != null) {
            post(data.text("call"));
        }
        if (data.text("stopped") != null) {
            try {
                Thread.sleep(Duration.ofHours(1));
            } catch (InterruptedException e) {
                post(data.text("stopped"));
            }
        }
        if (data.texts("refuse").contains(call.op())) {
            throw new RefusedException("NoMoney", "too little");
        } else if (data.texts("fail").contains(call.op())) {
            throw new IllegalStateException("secret");
        }
        return Objects.requireNonNullElse(data.get("result"), Map.of("did", call.op()));
    }

    /** Inserts an effect, and runs the script `work`, whose errors it ignores. */
    static void work(Connection connection, String xid, String op, Step data) throws SQLException {
        try (var insert = connection.prepareStatement("INSERT INTO effects VALUES (?, ?, ?, ?)")) {
            insert.setString(1, xid);
            insert.setString(2, op);
            insert.setString(3, data.text("note"));
            insert.setString(4, Objects.toString(Treaty.xid(), ""));
            insert.executeUpdate();
        }
        for (String line : data.texts("work")) {
            if (line.startsWith("http")) {
                post(line);
                continue;
            }
            try (Statement statement = connection.createStatement()) {
                statement.execute(line);
            } catch (SQLException ignored) {
                // as careless work does
            }
        }
        if (data.get("sql") instanceof Map<?, ?> byOp && byOp.get(op) instanceof String sql) {
            try (Statement statement = connection.createStatement()) {
                statement.execute(sql);
            }
        }
    }

    private static void post(String url) {
        PLAIN.post().uri(url).body("{}").retrieve().toBodilessEntity();
    }
}

package defaults;

import com.zaxxer.hikari.HikariDataSource;
import com.zaxxer.hikari.SQLExceptionOverride;
import jakarta.persistence.EntityManager;
import jakarta.servlet.Filter;
import java.net.URI;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.DataSource;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.cloud.openfeign.EnableFeignClients;
import org.springframework.cloud.openfeign.FeignClient;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Primary;
import org.springframework.core.task.TaskDecorator;
import org.springframework.http.client.reactive.JdkClientHttpConnector;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.scheduling.annotation.AsyncConfigurer;
import org.springframework.scheduling.annotation.EnableAsync;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.client.RestTemplate;
import org.springframework.web.reactive.function.client.WebClient;
import org.springframework.web.servlet.function.RouterFunction;
import org.springframework.web.servlet.function.ServerResponse;
import service.Pools;
import slices.Slices;
import treaty.Barrier;
import treaty.Participant;
import treaty.spring.TreatyRoutes;

/**
 * An application with JPA, Flyway and Spring's defaults, and with a TaskDecorator, a filter and an
 * SQLExceptionOverride of its own. It runs {@link Checks} on itself, and then {@link Slices}.
 *
 * <p>Arguments: the variables with the application's URL and the oracle's, then any Spring options. With
 * --own-beans=true it declares a started pool, a wrapper around that, and an AsyncConfigurer.
 */
@SpringBootApplication
@EnableAsync
@EnableScheduling
@EnableFeignClients
public class App {
    static final String URL = "http://127.0.0.1:" + System.getenv("PORT");
    private static final String DIALECT = "spring.jpa.database-platform";
    /** Starts the ids of this run's rows. */
    static final String RUN = UUID.randomUUID().toString().substring(0, 8);
    static final ThreadLocal<String> TENANT = new ThreadLocal<>();
    static final AtomicInteger ADJUDICATED = new AtomicInteger();

    private static String urlVariable;

    @FeignClient(name = "self", url = "http://unused.invalid")
    interface Self {
        @PostMapping
        String post(URI url);
    }

    /** The application's own override. */
    public static class Counting implements SQLExceptionOverride {
        @java.lang.Override
        public Override adjudicate(SQLException error) {
            ADJUDICATED.incrementAndGet();
            return Override.CONTINUE_EVICT;
        }
    }

    public static void main(String[] arguments) throws Exception {
        urlVariable = arguments[0];
        var application = new SpringApplication(App.class);
        try (HikariDataSource given = Pools.of(urlVariable, 1)) {
            // The tests of Slices read these too.
            System.getProperties().putAll(Map.of("spring.datasource.url", given.getJdbcUrl(),
                    "spring.datasource.username", given.getUsername(),
                    "spring.datasource.password", given.getPassword() == null ? "" : given.getPassword(),
                    "spring.main.banner-mode", "off", "logging.level.root", "off"));
            application.setDefaultProperties(Map.ofEntries(Map.entry("server.address", "127.0.0.1"),
                    Map.entry("server.port", "${PORT}"), Map.entry("treaty.origins", URL),
                    Map.entry("treaty.no-receipts", URL + "/redirect," + Checks.UNLISTED + "/echo"),
                    Map.entry("spring.datasource.hikari.exception-override-class-name", Counting.class.getName()),
                    Map.entry("spring.flyway.locations", "classpath:defaults/migration"),
                    Map.entry("spring.flyway.table", "flyway_" + RUN), Map.entry("spring.flyway.placeholders.run", RUN),
                    Map.entry("spring.flyway.baseline-on-migrate", "true"),
                    Map.entry("spring.flyway.baseline-version", "0")));
            if (new JdbcTemplate(given).queryForObject("SELECT version()", String.class).contains("MariaDB")) {
                // Hibernate does not recognize MariaDB behind MySQL's driver, and MariaDB has no FOR UPDATE OF.
                System.setProperty(DIALECT, "org.hibernate.dialect.MariaDBDialect");
            }
        }
        List<String> failed;
        HikariDataSource pool;
        try (ConfigurableApplicationContext context = application.run(arguments);
                HikariDataSource oracle = Pools.of(arguments[1], 1)) {
            pool = context.getBean(HikariDataSource.class);
            failed = new Checks(context, oracle).runAll();
        }
        System.out.println((pool.isClosed() ? "ok" : "FAILED") + " shutdown closes the pool");
        System.clearProperty(DIALECT); // some slices run on H2
        System.setProperty("spring.flyway.enabled", "false");
        Slices.runAll(urlVariable.startsWith("MYSQL"));
        System.exit(failed.isEmpty() && pool.isClosed() ? 0 : 1);
    }

    @Bean
    TaskDecorator tenantDecorator() {
        return task -> {
            String tenant = TENANT.get();
            return () -> {
                TENANT.set(tenant);
                task.run();
            };
        };
    }

    @Bean
    Filter ownFilter() {
        return (request, response, chain) -> {
            request.setAttribute("filtered", "yes");
            chain.doFilter(request, response);
        };
    }

    @Bean
    @SuppressWarnings("removal") // RestTemplate, in Boot 4
    RestTemplate restTemplate() {
        return new RestTemplate();
    }

    @Bean
    WebClient webClient() {
        return WebClient.builder().clientConnector(new JdkClientHttpConnector()).build();
    }

    @Bean
    RouterFunction<ServerResponse> participant(Barrier barrier, EntityManager entities) {
        barrier.createTable();
        Participant.Operation persist = call -> {
            entities.persist(new Item(call.data(String.class) + "-" + call.op()));
            return null;
        };
        return TreatyRoutes.participant("/tcc", barrier.participant().onTry(persist).onConfirm(persist).onCancel(persist));
    }

    @Configuration
    @ConditionalOnProperty("own-beans")
    static class OwnPool {
        @Bean
        HikariDataSource pool() {
            HikariDataSource config = Pools.of(urlVariable, 10);
            var fields = new BeanWrapperImpl(config); // HikariCP 5 takes only a class name
            if (fields.isWritableProperty("exceptionOverride")) {
                fields.setPropertyValue("exceptionOverride", new Counting());
            } else {
                config.setExceptionOverrideClassName(Counting.class.getName());
            }
            return new HikariDataSource(config);
        }

        @Bean
        @Primary
        DataSource lazy(HikariDataSource pool) {
            return new LazyConnectionDataSourceProxy(pool);
        }
    }

    @Configuration
    @ConditionalOnProperty("own-beans")
    static class OwnExecutor implements AsyncConfigurer {
        private final TaskDecorator decorator;

        OwnExecutor(TaskDecorator tenantDecorator) {
            decorator = tenantDecorator;
        }

        @Override
        public Executor getAsyncExecutor() {
            var executor = new ThreadPoolTaskExecutor();
            executor.setCorePoolSize(4);
            executor.setTaskDecorator(decorator);
            executor.initialize();
            return executor;
        }
    }
}

package minimal;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import treaty.Treaty;
import treaty.spring.GlobalTransaction;

/** Runs a Spring Boot application that has none of the starter's optional dependencies. */
@EnableAutoConfiguration
public class Starter {
    @GlobalTransaction(attempts = 2)
    public String run(boolean fails) {
        if (fails) {
            throw new ArithmeticException(Treaty.xid());
        }
        return Treaty.xid();
    }

    public static void main(String[] arguments) {
        Client.requireAbsent("org.springframework.web.client.RestClient", "org.springframework.web.servlet.DispatcherServlet",
                "org.springframework.web.reactive.function.client.WebClient", "org.springframework.orm.jpa.EntityManagerHolder",
                "org.springframework.test.context.TestContext", "jakarta.persistence.EntityManager", "jakarta.servlet.Servlet",
                "org.hibernate.Session", "com.zaxxer.hikari.HikariDataSource", "feign.Capability", "org.apache.dubbo.rpc.Filter",
                "org.springframework.cloud.client.ServiceInstance", "io.github.resilience4j.bulkhead.Bulkhead",
                "com.fasterxml.jackson.databind.ObjectMapper", "org.postgresql.Driver");
        try (var context = SpringApplication.run(Starter.class, "--spring.main.banner-mode=off")) {
            Treaty treaty = context.getBean(Treaty.class);
            Starter service = context.getBean(Starter.class);
            Client.requireCommitted(treaty, service.run(false));
            try {
                throw new AssertionError(service.run(true) + " has returned");
            } catch (ArithmeticException e) {
                if (!treaty.state(e.getMessage()).rolledBack()) {
                    throw new AssertionError("the failed block has not rolled back", e);
                }
            }
        }
        System.out.println("ok the starter with only its declared dependencies");
    }
}

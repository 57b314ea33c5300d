package minimal;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.http.client.reactive.ClientHttpConnector;
import org.springframework.web.reactive.function.client.WebClient;

/** Starts an application that calls a service by WebClient, and prints the connector that Spring Boot has picked. */
@EnableAutoConfiguration
public class WebCalls {
    public static void main(String[] arguments) {
        try (var context = SpringApplication.run(WebCalls.class, "--spring.main.web-application-type=none",
                "--treaty.origins=http://127.0.0.1:1")) {
            context.getBean(WebClient.Builder.class).build();
            System.out.println("ok " + context.getBean(ClientHttpConnector.class).getClass().getSimpleName());
        }
    }
}

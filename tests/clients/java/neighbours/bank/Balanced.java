package bank;

import java.net.URI;
import java.time.Duration;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.cloud.client.loadbalancer.DeferringLoadBalancerInterceptor;
import org.springframework.cloud.client.loadbalancer.reactive.LoadBalancedExchangeFilterFunction;
import org.springframework.cloud.openfeign.FeignClient;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;
import org.springframework.web.reactive.function.client.WebClient;
import reactor.core.publisher.Mono;
import treaty.Treaty;
import treaty.spring.GlobalTransaction;

/** Calls the payee by a name that Spring's load balancer resolves, and ignores the call's error. */
@RestController
class Balanced {
    @Autowired JdbcTemplate db;
    @Autowired Client feign;
    @Autowired ObjectProvider<RestClient.Builder> restBuilders;
    @Autowired ObjectProvider<WebClient.Builder> webBuilders;
    @Autowired DeferringLoadBalancerInterceptor interceptor;
    @Autowired LoadBalancedExchangeFilterFunction filter;

    @FeignClient(name = "listed")
    interface Client {
        @PostMapping("/credit-any")
        void credit(URI origin);
    }

    @PostMapping("/balanced/{client}/{name}") @GlobalTransaction
    public String pay(@PathVariable String client, @PathVariable String name) {
        db.update(Bank.DEBIT);
        URI origin = URI.create("http://" + name);
        RestClient rest = restBuilders.getObject().requestInterceptor(interceptor).build();
        try {
            switch (client) {
                case "feign" -> feign.credit(origin);
                case "outside" -> Treaty.outside(() -> feign.credit(origin));
                case "get" -> rest.get().uri(origin + "/credit-get").retrieve().toBodilessEntity();
                case "web" -> Mono.delay(Duration.ofMillis(1)).then(webBuilders.getObject().filter(filter).build().post()
                        .uri(origin + "/credit-any").retrieve().toBodilessEntity()).block();
                default -> rest.post().uri(origin + "/credit-any").retrieve().toBodilessEntity();
            }
            return "answered";
        } catch (RuntimeException swallowed) {
            return swallowed.toString();
        }
    }
}

package bank;

import io.github.resilience4j.bulkhead.annotation.Bulkhead;
import io.github.resilience4j.circuitbreaker.CircuitBreakerRegistry;
import io.github.resilience4j.circuitbreaker.annotation.CircuitBreaker;
import io.github.resilience4j.retry.annotation.Retry;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.cloud.openfeign.FeignClient;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Component;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;
import treaty.ConflictException;
import treaty.Treaty;
import treaty.spring.JoinsTransaction;

/** Pays a callee that reports lock conflicts, through breakers whose fallbacks pay nothing. */
@RestController
class HotRow {
    private static final AtomicInteger FALLBACKS = new AtomicInteger();
    private static final AtomicInteger CONFLICTS = new AtomicInteger();
    private static volatile boolean isDown;

    @Autowired JdbcTemplate db;
    @Autowired Client feign;
    @Autowired Guarded guarded;
    @Autowired CircuitBreakerRegistry breakers;
    @Autowired(required = false) Treaty treaty;

    @PostMapping("/hot/{how}")
    public String pay(@PathVariable String how, int conflicts, boolean down) {
        CONFLICTS.set(conflicts);
        FALLBACKS.set(0);
        isDown = down;
        breakers.getAllCircuitBreakers().forEach(breaker -> breaker.reset());
        treaty.transaction("hot").attempts(2).run(() -> {
            db.update(Bank.DEBIT);
            switch (how) {
                case "feign" -> feign.credit();
                case "caught" -> CompletableFuture.runAsync(feign::credit, Runnable::run).exceptionally(error -> null);
                case "annotated" -> guarded.credit();
                case "retry" -> guarded.retry();
                case "pooled" -> guarded.pooled().join();
                default -> guarded.future().join();
            }
        });
        return "paid, " + counts();
    }

    @PostMapping("/hot-declined")
    public void declined() {
        FALLBACKS.set(0);
        breakers.getAllCircuitBreakers().forEach(breaker -> breaker.reset());
        treaty.transaction("declined").attempts(2).run(() -> {
            db.update(Bank.DEBIT);
            throw new IllegalStateException(feign.tooLow() + ", " + counts());
        });
    }

    private String counts() {
        return FALLBACKS + " fallbacks, " + breakers.getAllCircuitBreakers().stream()
                .mapToInt(breaker -> breaker.getMetrics().getNumberOfFailedCalls()).sum() + " failures";
    }

    @PostMapping("/credit-hot") @JoinsTransaction
    public void credit() {
        if (CONFLICTS.getAndDecrement() > 0) {
            throw new ConflictException("the row is held");
        }
        db.update(isDown ? Bank.decline() : Bank.CREDIT);
    }

    @FeignClient(name = "hot", url = "${bank.url}", fallback = Unpaid.class)
    interface Client {
        @PostMapping("/credit-hot")
        void credit();

        @PostMapping("/wallet-too-low")
        String tooLow();
    }

    @Component
    static class Unpaid implements Client {
        @Override
        public String tooLow() {
            return "fallback " + FALLBACKS.incrementAndGet();
        }

        @Override
        public void credit() {
            FALLBACKS.incrementAndGet();
        }
    }

    @Component
    static class Guarded {
        private final RestClient http;

        Guarded(RestClient.Builder builder, @Value("${bank.url}") String url) {
            http = builder.baseUrl(url).build();
        }

        @CircuitBreaker(name = "hot", fallbackMethod = "skip")
        public int credit() {
            return http.post().uri("/credit-hot").retrieve().toBodilessEntity().getStatusCode().value();
        }

        @Retry(name = "hot", fallbackMethod = "skip")
        public int retry() {
            return credit();
        }

        @CircuitBreaker(name = "hot", fallbackMethod = "skipLater") @Bulkhead(name = "hot", type = Bulkhead.Type.THREADPOOL)
        public CompletableFuture<Integer> pooled() {
            return CompletableFuture.completedFuture(credit());
        }

        @CircuitBreaker(name = "hot", fallbackMethod = "skipLater")
        public CompletableFuture<Integer> future() {
            return CompletableFuture.supplyAsync(this::credit, Runnable::run);
        }

        public int skip(Exception why) {
            return FALLBACKS.incrementAndGet();
        }

        public CompletableFuture<Integer> skipLater(Exception why) {
            return CompletableFuture.completedFuture(skip(why));
        }
    }
}

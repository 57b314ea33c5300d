package bank;

import io.github.resilience4j.circuitbreaker.annotation.CircuitBreaker;
import io.github.resilience4j.retry.annotation.Retry;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.slf4j.LoggerFactory;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.cloud.client.circuitbreaker.CircuitBreakerFactory;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.retry.annotation.Backoff;
import org.springframework.retry.annotation.Retryable;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;
import org.springframework.web.context.request.async.WebAsyncTask;
import treaty.Treaty;
import treaty.UnknownOutcomeException;
import treaty.spring.GlobalTransaction;

@RestController
class Cases {
    @Autowired JdbcTemplate db;
    @Autowired Payee payee;
    @Autowired Payee.Client feign;
    @Autowired Payee.Lenient lenient;
    @Autowired CircuitBreakerFactory<?, ?> breakers;
    @Autowired(required = false) Treaty treaty;
    private final RestClient http;

    Cases(RestClient.Builder builder, @Value("${bank.url}") String url) {
        http = builder.baseUrl(url).build();
    }

    @PostMapping("/transfer") @GlobalTransaction(attempts = 2)
    public String transfer(String to, boolean fails) {
        db.update(Bank.DEBIT);
        http.post().uri("/" + to).retrieve().toBodilessEntity();
        return fails ? Bank.decline() : "paid";
    }

    @PostMapping("/retry") @Retryable(backoff = @Backoff(10)) @GlobalTransaction
    public void retry() {
        transfer("credit-flaky", false);
    }

    @PostMapping("/retry-r4j") @Retry(name = "pay") @GlobalTransaction
    public void retryR4j() {
        retry();
    }

    @PostMapping("/retry-local") @Retryable(backoff = @Backoff(10)) @Transactional
    public void retryLocal() {
        retry();
    }

    @PostMapping("/retry-both") @Retryable(backoff = @Backoff(10)) @GlobalTransaction @Transactional
    public void retryBoth() {
        retry();
    }

    @PostMapping("/retry-unknown") @Retry(name = "pay") @Retryable(backoff = @Backoff(10)) @GlobalTransaction
    public void retryUnknown() {
        Treaty.outside(() -> db.update(Bank.DEBIT));
        throw new UnknownOutcomeException("no answer", null, null, null, null);
    }

    @PostMapping("/fallback") @CircuitBreaker(name = "pay", fallbackMethod = "sorry") @GlobalTransaction
    public String fallback() {
        return transfer("nowhere", false);
    }

    public String sorry(Exception why) {
        return "sorry";
    }

    @PostMapping("/feign") @GlobalTransaction
    public String feign(String to, boolean fails) {
        db.update(Bank.DEBIT);
        feign.post(to);
        return fails ? Bank.decline() : "paid";
    }

    @PostMapping("/feign-fallback") @GlobalTransaction
    public void feignFallback() {
        db.update(Bank.DEBIT);
        lenient.credit();
    }

    /** The fallback credits if the call has not reported a credit. */
    @PostMapping("/breaker") @GlobalTransaction
    public void breaker(boolean slow) {
        db.update(Bank.DEBIT);
        breakers.create(slow ? "hasty" : "patient").run(() -> {
            if (!slow) {
                Bank.decline();
            }
            db.update(Bank.CREDIT);
            Bank.pause(10_000);
            return 1;
        }, error -> db.update(Bank.CREDIT));
    }

    /** One credit runs, one is queued, and one is rejected. Only the commit waits for them. */
    @PostMapping("/bulkhead") @GlobalTransaction
    public String bulkhead(boolean fails) {
        var start = new CompletableFuture<>();
        if (fails) {
            start.complete(null);
            payee.creditAfter(start).join();
            return Bank.decline();
        }
        for (int i = 0; i < 3; i++) {
            payee.creditAfter(start);
        }
        start.completeOnTimeout(null, 100, TimeUnit.MILLISECONDS);
        return "paid";
    }

    @PostMapping("/callable") @GlobalTransaction
    public Callable<String> callable() {
        return () -> db.update(Bank.DEBIT) + Bank.decline();
    }

    @PostMapping("/task") @GlobalTransaction
    public Object task() {
        return new WebAsyncTask<>(callable());
    }

    @PostMapping("/rollback-only") @GlobalTransaction @Transactional
    public String rollbackOnly() {
        transfer("credit", false);
        TransactionAspectSupport.currentTransactionStatus().setRollbackOnly();
        return "withdrawn";
    }

    @PostMapping("/rollback-inner") @GlobalTransaction
    public void rollbackInner(boolean alone) {
        db.update(Bank.DEBIT);
        if (alone) {
            payee.creditWithdrawnAlone();
        } else {
            payee.creditWithdrawn();
        }
    }

    @PostMapping("/rollback-block")
    public String rollbackBlock(boolean nested) {
        var callbacks = new StringBuilder();
        return treaty.transaction("outer").call(() -> {
            Treaty.afterCommit(() -> callbacks.append(", committed"));
            Treaty.afterRollback(() -> callbacks.append(", rolled back"));
            transfer("credit", false);
            if (nested) {
                treaty.transaction("inner").run(treaty::setRollbackOnly);
            } else {
                treaty.setRollbackOnly();
            }
            return "withdrawn";
        }) + callbacks;
    }

    @PostMapping("/unjoined-get") @GlobalTransaction
    public void unjoinedGet(boolean writes) {
        http.get().uri("/credit-get?writes=" + writes).retrieve().toBodilessEntity();
    }

    @PostMapping("/thread")
    public void thread(String name) {
        CompletableFuture.runAsync(() -> db.update(Bank.DEBIT), task -> new Thread(task, name).start()).join();
    }

    @PostMapping("/log")
    public String log() {
        var log = LoggerFactory.getLogger("bank");
        String xid = treaty.transaction("log").call(() -> {
            Treaty.outside(() -> log.info("mdc outside"));
            log.info("mdc block");
            CompletableFuture.runAsync(Treaty.wrap(() -> log.info("mdc task"))).join();
            return Treaty.xid();
        });
        log.info("mdc after");
        return xid;
    }
}

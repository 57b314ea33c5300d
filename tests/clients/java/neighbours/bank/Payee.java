package bank;

import io.github.resilience4j.bulkhead.annotation.Bulkhead;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.cloud.openfeign.FeignClient;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Component;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import treaty.ConflictException;
import treaty.spring.JoinsTransaction;

@RestController
class Payee {
    @Autowired JdbcTemplate db;
    private final AtomicInteger calls = new AtomicInteger();

    @FeignClient(name = "payee", url = "${bank.url}")
    interface Client {
        @PostMapping("/{route}")
        void post(@PathVariable String route);
    }

    @FeignClient(name = "lenient", url = "${bank.url}", fallback = Skip.class)
    interface Lenient {
        @PostMapping("/credit")
        void credit();
    }

    @Component
    static class Skip implements Lenient {
        @Override
        public void credit() { }
    }

    @PostMapping("/credit") @JoinsTransaction
    public void credit() {
        db.update(Bank.CREDIT);
    }

    @PostMapping("/credit-any") @JoinsTransaction(required = false)
    public void creditAny() {
        credit();
    }

    @PostMapping("/credit-flaky") @JoinsTransaction(required = false)
    public void creditFlaky() {
        if (calls.incrementAndGet() % 2 == 1) {
            Bank.decline();
        }
        credit();
    }

    @GetMapping("/credit-get")
    public void creditGet(boolean writes) {
        db.execute(writes ? Bank.CREDIT : "SELECT 1");
    }

    @PostMapping("/credit-handled") @JoinsTransaction
    public void creditHandled() {
        throw new ArithmeticException();
    }

    @PostMapping("/credit-conflict") @JoinsTransaction
    public void creditConflict() {
        if (calls.incrementAndGet() % 2 == 1) {
            throw new ConflictException("held");
        }
        credit();
    }

    @ExceptionHandler({ArithmeticException.class, ConflictException.class})
    public String envelope() {
        return "code 500";
    }

    @PostMapping("/credit-withdrawn") @JoinsTransaction @Transactional
    public void creditWithdrawn() {
        credit();
        TransactionAspectSupport.currentTransactionStatus().setRollbackOnly();
    }

    @Transactional(propagation = Propagation.REQUIRES_NEW)
    public void creditWithdrawnAlone() {
        creditWithdrawn();
    }

    @Bulkhead(name = "narrow", type = Bulkhead.Type.THREADPOOL)
    public CompletableFuture<Void> creditAfter(CompletableFuture<?> start) {
        start.join();
        credit();
        return CompletableFuture.completedFuture(null);
    }
}

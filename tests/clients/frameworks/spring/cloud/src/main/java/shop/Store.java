package shop;

import feign.FeignException;
import io.github.resilience4j.retry.annotation.Retry;
import org.apache.dubbo.config.annotation.DubboReference;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.cloud.openfeign.FeignClient;
import org.springframework.context.annotation.Profile;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.http.HttpStatus;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ResponseStatusException;
import treaty.UnknownOutcomeException;
import treaty.spring.GlobalTransaction;
import treaty.spring.Outside;

@Profile("store")
@RestController
class Store {
    record Order(String token, String buyer, long product, boolean deliverable) { }

    static class TryAgain extends RuntimeException {
        private static final long serialVersionUID = 1L;
    }

    @FeignClient(name = "wallet", url = "${wallet.url}")
    interface Debits {
        @PostMapping("/debits")
        boolean debit(@RequestParam String buyer, @RequestParam int amount);
    }

    @Autowired JdbcTemplate db;
    @Autowired TransactionTemplate local;
    @Autowired Debits wallet;
    @DubboReference(url = "dubbo://dubbo.test:${ledger.port}", check = false, lazy = true) Ledger ledger;

    /** Resilience4j repeats the purchase after a failed payment, and Treaty after a lock conflict. */
    @PostMapping("/orders")
    @ResponseStatus(HttpStatus.CREATED)
    @Retry(name = "buy")
    @GlobalTransaction(attempts = 30, businessKey = "#order.token")
    public void buy(@RequestBody Order order) {
        int price = local.execute(status -> reserve(order));
        try {
            if (!wallet.debit(order.buyer(), price)) {
                throw new ResponseStatusException(HttpStatus.PAYMENT_REQUIRED);
            }
        } catch (RuntimeException e) {
            throw NestedExceptionUtils.getMostSpecificCause(e) instanceof FeignException.BadGateway ? new TryAgain() : e;
        }
        ledger.book(order.token(), order.buyer(), price);
        if (!order.deliverable()) {
            throw new ResponseStatusException(HttpStatus.UNPROCESSABLE_CONTENT);
        }
    }

    private int reserve(Order order) {
        if (db.update("UPDATE product SET stock = stock - 1 WHERE id = ? AND stock > 0", order.product()) == 0) {
            throw new ResponseStatusException(HttpStatus.GONE);
        }
        db.update("INSERT INTO purchase (token, buyer, product_id) VALUES (?, ?, ?)", order.token(), order.buyer(), order.product());
        return db.queryForObject("SELECT price FROM product WHERE id = ?", Integer.class, order.product());
    }

    @Scheduled(fixedDelay = 3000)
    @Outside
    public void restock() {
        db.update("UPDATE product SET stock = stock + 1, restocked = restocked + 1 WHERE id = 1 AND stock = 0");
    }

    @ExceptionHandler(UnknownOutcomeException.class)
    @ResponseStatus(HttpStatus.GATEWAY_TIMEOUT)
    void unknown() { }
}

package shop;

import org.apache.dubbo.config.annotation.DubboService;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.Profile;
import org.springframework.http.HttpStatus;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ResponseStatusException;
import treaty.spring.JoinsTransaction;

/** Debits the buyer over HTTP, and credits the merchant over Dubbo. */
@Profile("wallet")
@RestController
class Wallet {
    @Autowired JdbcTemplate db;

    /** One payment in ten fails after its debit has committed locally. */
    @PostMapping("/debits")
    @JoinsTransaction
    public boolean debit(String buyer, int amount) {
        int rows = db.update("UPDATE account SET balance = balance - ? WHERE id = ? AND balance >= ?", amount, buyer, amount);
        if (Math.random() < 0.1) {
            throw new ResponseStatusException(HttpStatus.BAD_GATEWAY);
        }
        return rows == 1;
    }

    @Profile("wallet")
    @DubboService
    public static class Books implements Ledger {
        @Autowired JdbcTemplate db;

        @Override
        @JoinsTransaction
        @Transactional
        public void book(String token, String buyer, int amount) {
            db.update("UPDATE account SET balance = balance + ? WHERE id = 'merchant'", amount);
            db.update("INSERT INTO payment (token, buyer, amount) VALUES (?, ?, ?)", token, buyer, amount);
        }
    }
}

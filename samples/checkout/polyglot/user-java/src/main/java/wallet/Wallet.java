package wallet;

import java.sql.SQLException;
import java.util.Map;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.dao.EmptyResultDataAccessException;
import org.springframework.http.HttpStatus;
import org.springframework.http.ResponseEntity;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ResponseStatusException;
import treaty.Treaty;
import treaty.spring.JoinsTransaction;

/** The wallet of the checkout, on Spring Boot and MariaDB. SPRING_DATASOURCE_URL points to treaty-proxy. */
@SpringBootApplication
@RestController
public class Wallet {
    record Deduction(String user, long amount) { }

    private final JdbcTemplate db;
    private final TransactionTemplate local;
    private final Demo demo;

    Wallet(JdbcTemplate db, TransactionTemplate local, Demo demo) {
        this.db = db;
        this.local = local;
        this.demo = demo;
    }

    public static void main(String[] args) {
        SpringApplication.run(Wallet.class, args);
    }

    /** An ordinary local transaction. The request's xid makes it a branch, which Treaty undoes if the checkout fails. */
    @PostMapping("/deduct")
    @JoinsTransaction
    Map<String, String> deduct(@RequestBody Deduction d) {
        if (d.amount() < 0) {
            throw new ResponseStatusException(HttpStatus.BAD_REQUEST, "an amount of at least 0 is required");
        }
        local.executeWithoutResult(status -> {
            // FOR UPDATE waits until other checkouts of this wallet are decided, so the balance is final.
            long balance = db.queryForObject("SELECT balance FROM wallet WHERE user_id = ? FOR UPDATE", Long.class, d.user());
            if (balance < d.amount()) {
                throw new ResponseStatusException(HttpStatus.CONFLICT, "balance too low");
            }
            db.update("UPDATE wallet SET balance = balance - ? WHERE user_id = ?", d.amount(), d.user());
            demo.breakpoint("phase one");
        });
        demo.breakpoint("phase one done");
        return Map.of();
    }

    @ExceptionHandler
    ResponseEntity<Map<String, String>> failure(RuntimeException error) {
        if (error instanceof ResponseStatusException refusal) {
            return ResponseEntity.status(refusal.getStatusCode()).body(Map.of("error", refusal.getReason()));
        }
        boolean decided = error.getCause() instanceof SQLException cause && "25000".equals(cause.getSQLState());
        int status = decided || Treaty.isConflict(error) ? 409 : error instanceof EmptyResultDataAccessException ? 404 : 500;
        return ResponseEntity.status(status).body(Map.of("error", error.toString()));
    }
}

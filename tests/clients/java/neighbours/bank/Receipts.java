package bank;

import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.event.TransactionalEventListener;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import treaty.spring.JoinsTransaction;

/** A callee with two listeners. treaty.early-listeners names the one that writes. */
@RestController
class Receipts {
    @Autowired ApplicationEventPublisher events;
    @Autowired JdbcTemplate db;

    public record Paid(boolean mails) { }

    @PostMapping("/receipt-{how}") @JoinsTransaction @Transactional
    public void pay(@PathVariable String how) {
        try {
            events.publishEvent(new Paid(how.equals("mailed")));
        } catch (IllegalStateException swallowed) {
            System.out.println(swallowed.getMessage());
        }
    }

    @TransactionalEventListener @Transactional(propagation = Propagation.REQUIRES_NEW)
    public void credit(Paid paid) {
        db.update(Bank.CREDIT);
    }

    @TransactionalEventListener(condition = "#paid.mails")
    public void mail(Paid paid) {
        System.out.println("the mail is sent");
    }
}

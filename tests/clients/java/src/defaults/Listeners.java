package defaults;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import org.springframework.core.annotation.Order;
import org.springframework.scheduling.annotation.Async;
import org.springframework.stereotype.Component;
import org.springframework.transaction.event.TransactionPhase;
import org.springframework.transaction.event.TransactionalEventListener;
import treaty.Action;
import treaty.Treaty;

/** Listens in each phase. */
@Component
class Listeners {
    /** Collects the phases that have seen it. */
    record Ordered(List<String> seen) {
        Ordered() {
            this(new CopyOnWriteArrayList<>());
        }

        void see(String phase) {
            seen.add(Treaty.xid() == null ? phase : phase + " inside");
        }
    }

    record Mailed(Action<Exception> code, CompletableFuture<Void> done) { }

    record Placed(Action<Exception> code, CompletableFuture<Void> done) { }

    @TransactionalEventListener
    public void placed(Placed event) {
        try {
            event.code().run();
            event.done().complete(null);
        } catch (Exception | AssertionError e) { // Spring would only log it
            event.done().completeExceptionally(e);
        }
    }

    @TransactionalEventListener(phase = TransactionPhase.BEFORE_COMMIT)
    public void before(Ordered event) {
        event.see("before");
    }

    @TransactionalEventListener
    @Order(1)
    public void committed(Ordered event) {
        event.see("commit");
    }

    @TransactionalEventListener(phase = TransactionPhase.AFTER_ROLLBACK)
    @Order(2)
    public void rolledBack(Ordered event) {
        event.see("rollback");
    }

    @TransactionalEventListener(phase = TransactionPhase.AFTER_COMPLETION)
    @Order(3)
    public void completed(Ordered event) {
        event.see("completion");
    }

    @TransactionalEventListener
    @Async
    public void mail(Mailed event) throws Exception {
        event.code().run();
        event.done().complete(null);
    }
}

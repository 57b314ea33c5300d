package defaults;

import jakarta.persistence.EntityManager;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import treaty.Action;
import treaty.spring.GlobalTransaction;
import treaty.spring.Outside;

/** Runs the checks' code under each annotation. */
@Service
class Work {
    static final CompletableFuture<DataAccessException> UNMARKED_JOB = new CompletableFuture<>();
    static final CompletableFuture<Void> MARKED_JOB = new CompletableFuture<>();

    private final JdbcTemplate db;
    private final EntityManager entities;

    Work(JdbcTemplate db, EntityManager entities) {
        this.db = db;
        this.entities = entities;
    }

    public void insert(String id) {
        db.update("INSERT INTO items (id) VALUES (?)", id);
    }

    @Transactional
    public void increment(String id) {
        entities.find(Item.class, id).n++;
    }

    @Transactional
    public void local(Action<Exception> code) throws Exception {
        code.run();
    }

    @Transactional(propagation = Propagation.REQUIRES_NEW)
    public void newLocal(Action<Exception> code) throws Exception {
        code.run();
    }

    @GlobalTransaction(timeout = "${work.timeout:45s}", businessKey = "'key-' + #key", name = "work")
    public void keyed(String key, Action<Exception> code) throws Exception {
        code.run();
    }

    @GlobalTransaction(attempts = 20)
    public void global(Action<Exception> code) throws Exception {
        code.run();
    }

    @GlobalTransaction(attempts = 2)
    @Transactional
    public void both(Action<Exception> code) throws Exception {
        code.run();
    }

    @GlobalTransaction
    public CompletableFuture<Void> failedFuture(String id) {
        insert(id);
        return CompletableFuture.failedFuture(new Checks.Declined());
    }

    @Async
    public CompletableFuture<Void> awaited(Action<Exception> code) throws Exception {
        code.run();
        return CompletableFuture.completedFuture(null);
    }

    @Async
    public void unawaited(Action<Exception> code) throws Exception {
        code.run();
    }

    @Async
    @Outside
    public void independent(Action<Exception> code) throws Exception {
        code.run();
    }

    @Scheduled(fixedDelay = 1, timeUnit = TimeUnit.DAYS)
    @Outside
    public void markedJob() {
        insert(App.RUN + "job-marked");
        MARKED_JOB.complete(null);
    }

    @Scheduled(fixedDelay = 1, timeUnit = TimeUnit.DAYS)
    public void unmarkedJob() {
        try {
            insert(App.RUN + "job-unmarked");
            UNMARKED_JOB.complete(null);
        } catch (DataAccessException e) {
            UNMARKED_JOB.complete(e);
        }
    }
}

package bank;

import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;
import org.springframework.web.reactive.function.client.WebClient;
import treaty.Barrier;
import treaty.ConflictException;
import treaty.Delivery;
import treaty.Message;
import treaty.Treaty;
import treaty.spring.GlobalTransaction;
import treaty.spring.JoinsTransaction;

/** The caller of {@link Wallet}, and work that would escape Spring's transactions. */
@RestController
@ConditionalOnProperty(name = "treaty.enabled", matchIfMissing = true)
class Checkout {
    @Autowired JdbcTemplate db;
    @Autowired TransactionTemplate local;
    @Autowired Payee.Client feign;
    @Autowired Treaty treaty;
    @Autowired Barrier barrier;
    private final String url;
    private final RestClient rest;
    private final WebClient web;

    Checkout(RestClient.Builder rest, WebClient.Builder web, @Value("${bank.url}/") String url) {
        this.url = url;
        this.rest = rest.build();
        this.web = web.build();
    }

    /** Tries the routes in turn, as cards, and ignores their errors. */
    @PostMapping("/checkout/{client}/{routes}") @GlobalTransaction(attempts = 2)
    public void checkout(@PathVariable String client, @PathVariable List<String> routes) {
        db.update(Bank.DEBIT);
        for (String route : routes) {
            try {
                switch (client) {
                    case "feign" -> feign.post("wallet-" + route);
                    case "web" -> web.post().uri(url + "wallet-" + route).retrieve().bodyToMono(Void.class).block();
                    case "get" -> rest.get().uri(url + "wallet-" + route).retrieve().toBodilessEntity();
                    default -> rest.post().uri(url + "wallet-" + route).retrieve().toBodilessEntity();
                }
                return;
            } catch (RuntimeException swallowed) {
                System.out.println(swallowed.getMessage());
            }
        }
    }

    @PostMapping("/local/{how}") @Transactional
    public void message(@PathVariable String how) {
        Message credit = treaty.message("credit").add(Delivery.to(url + "wallet-participant", null));
        db.update(Bank.DEBIT);
        switch (how) {
            case "send" -> credit.send(barrier, url + "check", message -> { });
            case "outside" -> Treaty.outside(credit::publish);
            case "after-commit" -> TransactionSynchronizationManager.registerSynchronization(new Listed(credit::publish));
            default -> credit.publish();
        }
    }

    /** The first attempt meets a conflict after its local commit. */
    @PostMapping("/synchronization")
    public String synchronization() {
        List<String> events = new CopyOnWriteArrayList<>();
        var attempts = new AtomicInteger();
        treaty.transaction("ship").attempts(2).run(() -> {
            local.executeWithoutResult(status -> {
                db.update(Bank.DEBIT);
                TransactionSynchronizationManager.registerSynchronization(new Shipment(events));
            });
            if (attempts.incrementAndGet() == 1) {
                throw new ConflictException("held");
            }
        });
        return events.toString();
    }

    @PostMapping("/synchronization-{how}") @JoinsTransaction @Transactional
    public void synchronizationInCallee(@PathVariable String how) {
        db.update(Bank.CREDIT);
        TransactionSynchronizationManager.registerSynchronization(how.equals("listed")
                ? new Listed(() -> System.out.println("the listed one has run")) : new Shipment(new CopyOnWriteArrayList<>()));
    }

    @PostMapping("/early-response") @GlobalTransaction
    public void earlyResponse(HttpServletResponse response) throws IOException {
        response.flushBuffer();
    }

    private record Shipment(List<String> events) implements TransactionSynchronization {
        @Override
        public void afterCommit() {
            events.add(Treaty.xid() == null ? "shipped" : "shipped early");
        }

        @Override
        public void afterCompletion(int status) {
            events.add(status == STATUS_COMMITTED ? "committed" : "rolled back");
        }
    }

    /** treaty.early-listeners names it. */
    private record Listed(Runnable action) implements TransactionSynchronization {
        @Override
        public void afterCommit() {
            action.run();
        }
    }
}

package shop;

import java.time.Duration;
import java.util.Map;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.servlet.function.RouterFunction;
import org.springframework.web.servlet.function.ServerResponse;
import treaty.Barrier;
import treaty.Participant;
import treaty.RefusedException;
import treaty.Treaty;
import treaty.spring.TreatyRoutes;

@RestController
class Refunds {
    record Order(String id, String buyer, int total, boolean refunded) { }

    @Autowired Treaty treaty;
    @Autowired JdbcClient db;

    @PostMapping("/refund")
    String refund(String id) {
        return treaty.saga("refund").businessKey(id).input(Map.of("id", id)).waitFor(Duration.ofSeconds(30)).start().status();
    }

    @Bean
    RouterFunction<ServerResponse> markRefunded(Barrier barrier) {
        barrier.createTable();
        return TreatyRoutes.participant("/mark", barrier.participant().onAction(mark(true)).onCompensate(mark(false)));
    }

    private Participant.Operation mark(boolean refunded) {
        return call -> {
            Object id = call.data(Map.class).get("id");
            Order order = db.sql("SELECT * FROM orders WHERE id = ? FOR UPDATE").param(id).query(Order.class).optional()
                    .filter(found -> found.refunded() != refunded)
                    .orElseThrow(() -> new RefusedException("NoOrder", "the order is unknown or already refunded"));
            db.sql("UPDATE orders SET refunded = ? WHERE id = ?").params(refunded, id).update();
            return order;
        };
    }
}

package wallet;

import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.web.servlet.function.RouterFunction;
import org.springframework.web.servlet.function.ServerResponse;
import treaty.Barrier;
import treaty.Participant;
import treaty.RefusedException;
import treaty.spring.TreatyRoutes;

@Configuration
class Accounts {
    public record Payment(String buyer, int total) { }

    @Autowired JdbcClient db;

    @Bean
    RouterFunction<ServerResponse> participants(Barrier barrier) {
        barrier.createTable();
        var payment = barrier.participant()
                .onTry(update("balance = balance - :total, held = held + :total WHERE name = :buyer AND balance >= :total AND NOT closed"))
                .onConfirm(update("held = held - :total WHERE name = :buyer"))
                .onCancel(update("balance = balance + :total, held = held - :total WHERE name = :buyer"));
        var points = barrier.participant().onAction(update("points = points + 1 WHERE name = :buyer"));
        var credit = barrier.participant().onAction(update("balance = balance + :total WHERE name = :buyer AND NOT closed"));
        return TreatyRoutes.participant("/payment", payment)
                .and(TreatyRoutes.participant("/points", points))
                .and(TreatyRoutes.participant("/credit", credit));
    }

    private Participant.Operation update(String change) {
        return call -> {
            if (db.sql("UPDATE account SET " + change).paramSource(call.data(Payment.class)).update() == 0) {
                throw new RefusedException("WalletRefused", "the account is closed, or its balance is too low");
            }
            return null;
        };
    }
}

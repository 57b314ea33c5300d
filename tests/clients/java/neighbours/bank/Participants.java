package bank;

import java.sql.SQLException;
import java.util.stream.Stream;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.servlet.function.RouterFunction;
import org.springframework.web.servlet.function.ServerResponse;
import treaty.Barrier;
import treaty.Participant;
import treaty.Treaty;
import treaty.spring.GlobalTransaction;
import treaty.spring.TreatyRoutes;

/** Participants that write, and then say no without RefusedException. */
@RestController
@ConditionalOnProperty(name = "treaty.enabled", matchIfMissing = true)
class Participants {
    @Autowired Treaty treaty;
    @Value("${bank.url}") String url;

    /** treaty.declines names it. */
    static class Declined extends RuntimeException {
        private static final long serialVersionUID = 1L;

        Declined(Throwable cause) {
            super("too low", cause);
        }
    }

    @PostMapping("/try/{how}") @GlobalTransaction
    public void reserve(@PathVariable String how) {
        treaty.tcc(url + "/says/" + how).call();
    }

    @Bean
    static RouterFunction<ServerResponse> answers(Barrier barrier, JdbcTemplate db) {
        return Stream.of("true", "false", "declined", "conflict", "other").map(how -> {
            Participant.Operation answer = call -> {
                db.update(Bank.CREDIT);
                return switch (how) {
                    case "declined" -> throw new Declined(null);
                    case "conflict" -> throw new Declined(new SQLException("held", "40001"));
                    case "other" -> Bank.decline();
                    default -> Boolean.valueOf(how);
                };
            };
            return TreatyRoutes.participant("/says/" + how, barrier.participant().onTry(answer).onConfirm(answer)
                    .onCancel(answer).onAction(answer).onCompensate(answer));
        }).reduce(RouterFunction::and).orElseThrow();
    }
}

package bank;

import java.lang.reflect.Proxy;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.springframework.amqp.rabbit.connection.ConnectionFactory;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import treaty.Treaty;

/** A transacted RabbitTemplate, on a stand-in for the broker's connection that records how its transaction ends. */
@RestController
@ConditionalOnProperty(name = "treaty.enabled", matchIfMissing = true)
class Rabbit {
    @Autowired JdbcTemplate db;
    @Autowired TransactionTemplate local;
    @Autowired Treaty treaty;

    @PostMapping("/rabbit/{where}")
    public String send(@PathVariable String where) {
        List<String> events = new CopyOnWriteArrayList<>();
        var template = new RabbitTemplate((ConnectionFactory) standIn(ConnectionFactory.class, events));
        template.setChannelTransacted(true);
        Runnable order = () -> local.executeWithoutResult(status -> {
            db.update(Bank.DEBIT);
            template.convertAndSend("orders", "ship");
        });
        try {
            if (where.equals("block")) {
                treaty.transaction("ship").run(order::run);
            } else {
                order.run();
            }
        } catch (RuntimeException refusal) {
            events.add(refusal.getMessage());
        }
        return events.toString();
    }

    private static Object standIn(Class<?> type, List<String> events) {
        return Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type}, (self, method, values) -> {
            if (List.of("txCommit", "txRollback").contains(method.getName())) {
                events.add(method.getName());
            }
            return switch (method.getName()) {
                case "createConnection", "createChannel" -> standIn(method.getReturnType(), events);
                case "hashCode" -> System.identityHashCode(self);
                case "equals" -> self == values[0];
                case "getNextPublishSeqNo" -> 0L;
                default -> method.getReturnType() == boolean.class ? Boolean.FALSE : null;
            };
        });
    }
}

package bank;

import java.util.Map;
import java.util.Optional;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.config.KafkaListenerEndpointRegistry;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.listener.AcknowledgingConsumerAwareMessageListener;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import treaty.spring.GlobalTransaction;

/** Listeners and a scheduled job without Treaty's annotations. No container starts, so there is no broker. */
@RestController
@EnableKafka
@EnableScheduling
class Jobs {
    private static final Queue<Runnable> DUE = new ConcurrentLinkedQueue<>();

    @Autowired JdbcTemplate db;
    @Autowired Listener listener;
    @Autowired KafkaListenerEndpointRegistry containers;

    @Component
    static class Listener {
        @Autowired JdbcTemplate db;

        @KafkaListener(id = "plain", topics = "orders")
        public void consume(String sql) {
            db.update(sql);
        }
    }

    /** A proxy would break this bean. */
    @Component
    static class Private {
        @Autowired JdbcTemplate db;

        @KafkaListener(id = "private", topics = "orders")
        private void consume(String sql) {
            db.update(sql);
        }

        @Scheduled(fixedDelay = 200)
        private void tick() {
            Optional.ofNullable(DUE.poll()).ifPresent(Runnable::run);
        }
    }

    @Bean
    static ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory() {
        var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
        factory.setConsumerFactory(new DefaultKafkaConsumerFactory<>(Map.of()));
        factory.setAutoStartup(false);
        return factory;
    }

    @PostMapping("/scheduled")
    public void scheduled() {
        CompletableFuture.runAsync(() -> db.update(Bank.DEBIT), DUE::add).join();
    }

    /** Delivers a record as the container's thread does. */
    @PostMapping("/record/{id}")
    @SuppressWarnings("unchecked")
    public void deliver(@PathVariable String id) {
        var adapter = (AcknowledgingConsumerAwareMessageListener<String, String>) containers.getListenerContainer(id)
                .getContainerProperties().getMessageListener();
        CompletableFuture.runAsync(() -> adapter.onMessage(new ConsumerRecord<>("orders", 0, 0, "", Bank.DEBIT), null, null),
                task -> new Thread(task, "consumer-" + id).start()).join();
    }

    @PostMapping("/listener-in-block") @GlobalTransaction
    public void callListener() {
        listener.consume(Bank.DEBIT);
        Bank.decline();
    }
}

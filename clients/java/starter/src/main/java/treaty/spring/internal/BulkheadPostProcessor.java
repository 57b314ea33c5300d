package treaty.spring.internal;

import io.github.resilience4j.bulkhead.ThreadPoolBulkhead;
import io.github.resilience4j.bulkhead.ThreadPoolBulkheadRegistry;
import io.github.resilience4j.core.ContextPropagator;
import java.lang.ref.WeakReference;
import java.util.Optional;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.core.env.Environment;
import treaty.internal.Context;
import treaty.internal.Scope;

/** Adds a ContextPropagator to Resilience4j's thread-pool bulkheads. The transaction waits for their tasks. */
public final class BulkheadPostProcessor implements BeanPostProcessor {
    private static final Propagator PROPAGATOR = new Propagator();
    /** The thread's last task. A bulkhead reports a rejection on the submitting thread, but does not name the task. */
    private static final ThreadLocal<WeakReference<Scope.Work>> SUBMITTED = new ThreadLocal<>();

    private final boolean isOn;

    public BulkheadPostProcessor(Environment environment) {
        isOn = Safeguard.CIRCUIT_BREAKERS.isOn(environment);
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (bean instanceof ThreadPoolBulkheadRegistry registry && isOn) {
            registry.getEventPublisher().onEntryAdded(event -> equip(event.getAddedEntry()))
                    .onEntryReplaced(event -> equip(event.getNewEntry()));
            registry.getAllBulkheads().forEach(BulkheadPostProcessor::equip);
        }
        return bean;
    }

    /** Is synchronized, because bulkheads share their configuration. */
    private static synchronized void equip(ThreadPoolBulkhead bulkhead) {
        var propagators = bulkhead.getBulkheadConfig().getContextPropagator();
        if (!propagators.contains(PROPAGATOR)) {
            propagators.add(PROPAGATOR);
        }
        bulkhead.getEventPublisher().onCallRejected(event -> finish(SUBMITTED.get().get()));
    }

    private static void finish(Scope.Work work) {
        if (work != null) {
            work.finish(null);
        }
    }

    private static final class Task {
        final Context context = Context.current().forTask();
        Context previous;
    }

    private static final class Propagator implements ContextPropagator<Task> {
        @Override
        public Supplier<Optional<Task>> retrieve() {
            return () -> {
                var task = new Task();
                SUBMITTED.set(new WeakReference<>(task.context.task()));
                return Optional.of(task);
            };
        }

        @Override
        public Consumer<Optional<Task>> copy() {
            return carried -> carried.ifPresent(task -> task.previous = task.context.bind());
        }

        @Override
        public Consumer<Optional<Task>> clear() {
            return carried -> carried.ifPresent(task -> {
                finish(task.context.task());
                if (task.previous != null) { // another propagator may have failed first
                    task.previous.bind();
                }
            });
        }
    }
}

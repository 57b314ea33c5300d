package treaty.spring.internal;

import java.util.concurrent.CancellationException;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;
import java.util.function.Supplier;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.cloud.client.circuitbreaker.CircuitBreaker;
import org.springframework.cloud.client.circuitbreaker.CircuitBreakerFactory;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.env.Environment;
import treaty.internal.Context;

/**
 * Makes Spring Cloud's circuit breakers, which Feign uses too, run their calls in the caller's transaction. It decorates
 * the breaker, as Spring Cloud does to carry an observation, so the application keeps its own executors.
 */
public final class CircuitBreakerPostProcessor implements BeanPostProcessor {
    private final boolean isOn;

    public CircuitBreakerPostProcessor(Environment environment) {
        isOn = Safeguard.CIRCUIT_BREAKERS.isOn(environment);
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (!(bean instanceof CircuitBreakerFactory) || !isOn) {
            return bean;
        }
        return Proxies.around(bean, call -> {
            Object result = call.proceed();
            return call.getMethod().getReturnType() == CircuitBreaker.class ? new Joining((CircuitBreaker) result) : result;
        });
    }

    private enum Stage { QUEUED, RUNNING, ENDED, ABANDONED }

    private record Joining(CircuitBreaker breaker) implements CircuitBreaker {
        @Override
        public <T> T run(Supplier<T> code, Function<Throwable, T> fallback) {
            Context caller = Context.current();
            if (caller.scope().xid() == null) {
                return breaker.run(() -> caller.call(code::get), fallback);
            }
            var bypass = new ConflictBypass(caller.scope());
            return bypass.reveal(() -> runIn(caller, () -> bypass.hide(code::get), fallback));
        }

        private <T> T runIn(Context caller, Supplier<T> code, Function<Throwable, T> fallback) {
            var stage = new AtomicReference<>(Stage.QUEUED);
            return breaker.run(() -> {
                if (stage.updateAndGet(now -> now == Stage.ABANDONED ? now : Stage.RUNNING) == Stage.ABANDONED) {
                    throw new CancellationException("the circuit breaker has given this call up");
                }
                try {
                    return caller.call(code::get);
                } finally {
                    stage.compareAndSet(Stage.RUNNING, Stage.ENDED);
                }
            }, error -> {
                Stage reached = stage.getAndSet(Stage.ABANDONED);
                if (reached == Stage.RUNNING || reached == Stage.ENDED
                        && NestedExceptionUtils.getMostSpecificCause(error) instanceof TimeoutException) {
                    // Otherwise both the call and its fallback could commit.
                    caller.scope().lose("a circuit breaker has stopped waiting for a call that may write", error);
                }
                return fallback.apply(error);
            });
        }
    }
}

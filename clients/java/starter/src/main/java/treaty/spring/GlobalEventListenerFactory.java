package treaty.spring;

import static org.springframework.transaction.support.TransactionSynchronization.STATUS_COMMITTED;
import static org.springframework.transaction.support.TransactionSynchronization.STATUS_ROLLED_BACK;

import java.lang.reflect.Method;
import java.util.concurrent.atomic.AtomicInteger;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.context.ApplicationEvent;
import org.springframework.context.ApplicationListener;
import org.springframework.core.env.Environment;
import org.springframework.transaction.annotation.RestrictedTransactionalEventListenerFactory;
import org.springframework.transaction.event.TransactionPhase;
import org.springframework.transaction.event.TransactionalApplicationListenerMethodAdapter;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;
import org.springframework.util.PatternMatchUtils;
import treaty.internal.Context;
import treaty.internal.Scope;

/** Makes a TransactionalEventListener wait for the global outcome. {@link GlobalTransaction} has the rules. */
final class GlobalEventListenerFactory extends RestrictedTransactionalEventListenerFactory {
    private final String[] allowedEarly;

    GlobalEventListenerFactory(Environment environment) {
        allowedEarly = Binder.get(environment).bind("treaty.early-listeners", String[].class).orElse(new String[0]);
        setOrder(getOrder() - 1); // ahead of Spring's own
    }

    @Override
    public ApplicationListener<?> createApplicationListener(String beanName, Class<?> type, Method method) {
        super.createApplicationListener(beanName, type, method); // validates the method's annotations
        return new Listener(beanName, type, method);
    }

    private final class Listener extends TransactionalApplicationListenerMethodAdapter {
        private final String name;

        Listener(String beanName, Class<?> type, Method method) {
            super(beanName, type, method);
            name = ClassUtils.getQualifiedMethodName(method);
        }

        @Override
        public void onApplicationEvent(ApplicationEvent event) {
            Scope scope = Context.current().scope();
            if (scope.xid() == null || getTransactionPhase() == TransactionPhase.BEFORE_COMMIT) {
                super.onApplicationEvent(event);
            } else if (scope.isBlock()) {
                defer(scope, event);
            } else if (PatternMatchUtils.simpleMatch(allowedEarly, name) || !shouldHandle(event)) {
                super.onApplicationEvent(event);
            } else {
                refuse(scope);
            }
        }

        /** A callee cannot keep the event: a crash would lose it, and its entities would overwrite newer rows. */
        private void refuse(Scope scope) {
            var refusal = new IllegalStateException("the event is refused, because " + name + " runs when the local"
                    + " transaction ends, though " + scope.xid() + " may still roll back: a service that joins never learns"
                    + " the outcome; use Treaty.send instead. If the listener only writes to the database or does no harm"
                    + " after a rollback, list its name in treaty.early-listeners");
            scope.lose("an event for " + name + " was refused", refusal);
            throw refusal;
        }

        private void defer(Scope scope, ApplicationEvent event) {
            var local = new AtomicInteger(STATUS_COMMITTED);
            if (TransactionSynchronizationManager.isSynchronizationActive()
                    && TransactionSynchronizationManager.isActualTransactionActive()) {
                TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void afterCompletion(int status) {
                        local.set(status);
                    }
                });
            }
            scope.addCallback(new Scope.Callback(true, () -> deliver(event, local.get())));
            scope.addCallback(new Scope.Callback(false, () -> deliver(event, STATUS_ROLLED_BACK)));
        }

        private void deliver(ApplicationEvent event, int status) {
            TransactionPhase phase = getTransactionPhase();
            if (phase == TransactionPhase.AFTER_COMPLETION
                    || status == (phase == TransactionPhase.AFTER_COMMIT ? STATUS_COMMITTED : STATUS_ROLLED_BACK)) {
                processEvent(event);
            }
        }
    }
}

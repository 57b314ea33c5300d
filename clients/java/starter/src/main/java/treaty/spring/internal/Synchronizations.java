package treaty.spring.internal;

import java.util.ArrayList;
import java.util.List;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.env.Environment;
import org.springframework.transaction.ConfigurableTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;
import org.springframework.util.PatternMatchUtils;
import treaty.internal.Context;
import treaty.internal.Scope;
import treaty.internal.TestMode;

/**
 * Makes an application's TransactionSynchronization.afterCommit wait for the global outcome, and refuses it in a callee.
 * It listens to each transaction manager that is a bean, and replaces synchronizations just before the local COMMIT.
 */
public final class Synchronizations implements BeanPostProcessor {
    /** Their synchronizations manage the local transaction's resources. The first has the method's empty default. */
    private static final String[] LIBRARIES = {"org.springframework.*", "org.mybatis.*", "com.baomidou.*",
        "treaty.spring.internal.CommittedTransactions$*"};
    /** Its synchronization commits a transacted channel. */
    private static final String RABBIT = "org.springframework.amqp.rabbit.connection.ConnectionFactoryUtils";
    /** Marks a transaction whose work is over. Spring still calls it active during afterCommit. */
    private static final TransactionSynchronization COMMITTING = new TransactionSynchronization() { };

    private final String[] allowedEarly;

    public Synchronizations(Environment environment) {
        allowedEarly = Binder.get(environment).bind("treaty.early-listeners", String[].class).orElse(new String[0]);
    }

    /** Returns whether the thread's local transaction can write, and can still roll back. */
    public static boolean isUndecided() {
        return TransactionSynchronizationManager.isActualTransactionActive() && !isTestTransaction()
                && !TransactionSynchronizationManager.isCurrentTransactionReadOnly()
                && TransactionSynchronizationManager.isSynchronizationActive()
                && !TransactionSynchronizationManager.getSynchronizations().contains(COMMITTING);
    }

    /** Returns whether the test mode is on, and the thread's local transaction is that of a Transactional test. */
    public static boolean isTestTransaction() {
        TestMode test = TestMode.CURRENT.get();
        return test != null && test.testName() != null && TransactionSynchronizationManager.isActualTransactionActive()
                && test.testName().equals(TransactionSynchronizationManager.getCurrentTransactionName());
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (bean instanceof ConfigurableTransactionManager manager && bean instanceof PlatformTransactionManager platform) {
            List<TransactionExecutionListener> listeners = new ArrayList<>(manager.getTransactionExecutionListeners());
            listeners.add(new TransactionExecutionListener() {
                @Override
                public void beforeCommit(TransactionExecution local) {
                    if (local.isNewTransaction() && TransactionSynchronizationManager.isSynchronizationActive()) {
                        replaceAll(Context.current().scope());
                    }
                }
            });
            listeners.add(new CommittedTransactions(platform));
            manager.setTransactionExecutionListeners(listeners);
        }
        return bean;
    }

    private void replaceAll(Scope scope) {
        if (scope.xid() != null) {
            List<TransactionSynchronization> replaced = TransactionSynchronizationManager.getSynchronizations().stream()
                    .map(each -> replace(scope, each)).toList();
            TransactionSynchronizationManager.clearSynchronization();
            TransactionSynchronizationManager.initSynchronization();
            replaced.forEach(TransactionSynchronizationManager::registerSynchronization);
        }
        TransactionSynchronizationManager.registerSynchronization(COMMITTING);
    }

    private TransactionSynchronization replace(Scope scope, TransactionSynchronization own) {
        if (own.getClass().getNestHost().getName().equals(RABBIT)) {
            var refusal = new IllegalStateException("a transacted RabbitTemplate is refused, because it would send when the"
                    + " local transaction commits, though " + scope.xid() + " may still roll back; use Treaty.send, or in a"
                    + " block send from Treaty.afterCommit");
            scope.lose("a transacted RabbitTemplate was refused", refusal);
            throw refusal;
        }
        String name = ClassUtils.getQualifiedMethodName(ClassUtils.getMethod(own.getClass(), "afterCommit"));
        if (PatternMatchUtils.simpleMatch(LIBRARIES, name) || PatternMatchUtils.simpleMatch(allowedEarly, name)) {
            return own;
        }
        if (scope.isBlock()) {
            return new Deferred(scope, own);
        }
        var refusal = new IllegalStateException(name + " is refused, because it would run when the local transaction"
                + " commits, though " + scope.xid() + " may still roll back: a service that joins never learns the outcome;"
                + " use Treaty.send instead. If it has no effect outside the database, or does no harm after a rollback,"
                + " list its name in treaty.early-listeners");
        scope.lose(name + " was refused", refusal);
        throw refusal; // Spring rolls the local transaction back
    }

    /** Defers afterCompletion too, which often clears the state that afterCommit needs. */
    private static final class Deferred implements TransactionSynchronization {
        private final TransactionSynchronization own;
        private volatile boolean failedLocally;
        private volatile boolean completed;

        Deferred(Scope scope, TransactionSynchronization own) {
            this.own = own;
            defer(scope, true, own::afterCommit);
            defer(scope, true, () -> own.afterCompletion(STATUS_COMMITTED));
            defer(scope, false, () -> own.afterCompletion(STATUS_ROLLED_BACK));
            scope.decision().thenRun(() -> {
                if (!completed) { // an unknown outcome runs no callback
                    own.afterCompletion(STATUS_UNKNOWN);
                }
            });
        }

        private void defer(Scope scope, boolean onCommit, Runnable action) {
            scope.addCallback(new Scope.Callback(onCommit, () -> {
                completed = true;
                if (!failedLocally) {
                    action.run();
                }
            }));
        }

        @Override
        public int getOrder() {
            return own.getOrder();
        }

        @Override
        public void afterCompletion(int status) {
            if (status != STATUS_COMMITTED) {
                failedLocally = true;
                completed = true;
                own.afterCompletion(status);
            }
        }
    }
}

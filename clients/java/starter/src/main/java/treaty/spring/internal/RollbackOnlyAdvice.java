package treaty.spring.internal;

import java.lang.reflect.Method;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.transaction.NoTransactionException;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.interceptor.TransactionAttributeSource;
import org.springframework.transaction.support.AbstractTransactionStatus;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import treaty.Computation;
import treaty.Treaty;
import treaty.internal.Context;

/** Runs directly inside Transactional, and extends the method's setRollbackOnly() to the global transaction. */
record RollbackOnlyAdvice(ObjectProvider<Treaty> treaty, TransactionAttributeSource attributes, boolean rollBackHandled)
        implements MethodInterceptor {
    @Override
    public Object invoke(MethodInvocation invocation) throws Throwable {
        Object result = invocation.proceed();
        Context context = Context.current();
        if (context.scope().xid() == null || !rollsBackSilently()) {
            return result;
        }
        Class<?> type = AopUtils.getTargetClass(invocation.getThis());
        Method method = AopUtils.getMostSpecificMethod(invocation.getMethod(), type);
        TransactionDefinition local = attributes.getTransactionAttribute(invocation.getMethod(), type);
        if (context.scope().isOwner(context) && AnnotationAdvice.globalOf(method, type) != null) {
            treaty.getObject().setRollbackOnly();
        } else if (local.getPropagationBehavior() == TransactionDefinition.PROPAGATION_REQUIRED && !local.isReadOnly()
                && rollBackHandled) {
            // A copy of the context is not the block's own, so the block throws, and does not report a success.
            afterLocalRollback(() -> new Context(context.scope(), context.coordinator(), context.task())
                    .call(Computation.of(treaty.getObject()::setRollbackOnly)));
        }
        return result;
    }

    /** In every other case of rollback-only, Spring throws UnexpectedRollbackException. */
    private static boolean rollsBackSilently() {
        try {
            return TransactionAspectSupport.currentTransactionStatus() instanceof AbstractTransactionStatus status
                    && (status.isNewTransaction() || Synchronizations.isTestTransaction()) && status.isLocalRollbackOnly();
        } catch (NoTransactionException reactive) {
            return false;
        }
    }

    /** The undo may need the local transaction's row locks. */
    private static void afterLocalRollback(Runnable action) {
        if (!TransactionSynchronizationManager.isSynchronizationActive() || Synchronizations.isTestTransaction()) {
            action.run();
            return;
        }
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCompletion(int status) {
                action.run();
            }
        });
    }
}

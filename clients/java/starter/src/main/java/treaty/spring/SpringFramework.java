package treaty.spring;

import java.util.List;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;
import org.springframework.web.context.request.RequestContextHolder;
import org.springframework.web.context.request.ServletRequestAttributes;
import treaty.Computation;
import treaty.Framework;
import treaty.spring.internal.CommittedTransactions;
import treaty.spring.internal.Synchronizations;
import treaty.spring.internal.jpa.HibernateConnections;
import treaty.spring.internal.jpa.HibernateNames;
import treaty.spring.internal.jpa.HibernateSnapshot;
import treaty.spring.internal.jpa.OtherProviders;
import treaty.spring.internal.jpa.RequestSessions;

/** Keeps Spring's local transactions and persistence contexts from outliving a block. */
final class SpringFramework implements Framework {
    static final boolean HAS_JPA = ClassUtils.isPresent("org.springframework.orm.jpa.EntityManagerHolder", null)
            && ClassUtils.isPresent("jakarta.persistence.EntityManager", null);
    private static final boolean HAS_HIBERNATE = HAS_JPA && ClassUtils.isPresent("org.hibernate.Session", null);
    private static final boolean HAS_SERVLETS = ClassUtils.isPresent("jakarta.servlet.Servlet", null)
            && ClassUtils.isPresent("org.springframework.web.context.request.RequestContextHolder", null);

    /** Replaces the snapshots if Hibernate lacks a name that they need. Otherwise it is null. */
    private final Snapshot unsupported = HAS_HIBERNATE ? HibernateNames.probe(getClass().getClassLoader()) : null;

    @Override
    public <T, E extends Throwable> T aroundBlock(Computation<T, E> block) throws E {
        return CommittedTransactions.suspendFor(block);
    }

    @Override
    public void beforeBegin() {
        if (TransactionSynchronizationManager.isActualTransactionActive() && !Synchronizations.isTestTransaction()) {
            throw new IllegalTransactionStateException("a global transaction cannot begin inside the local transaction "
                    + TransactionSynchronizationManager.getCurrentTransactionName() + ", which would commit after it;"
                    + " begin the global transaction first, or give a test or an AFTER_ROLLBACK listener"
                    + " @Transactional(propagation = NOT_SUPPORTED)");
        }
    }

    @Override
    public boolean isInLocalTransaction() {
        return Synchronizations.isUndecided();
    }

    @Override
    public boolean isInTestTransaction() {
        return Synchronizations.isTestTransaction();
    }

    @Override
    public <T, E extends Throwable> T aroundAttempt(Computation<T, E> attempt) throws E {
        if (HAS_JPA) {
            OtherProviders.refreshEntities();
        }
        if (!HAS_HIBERNATE) {
            return attempt.call();
        }
        HibernateConnections.releaseQuietly(); // the attempt may need a connection of its own, or call a service that does
        return unsupported == null ? RequestSessions.run(attempt) : attempt.call();
    }

    @Override
    public boolean hasResponded() {
        return HAS_SERVLETS && Servlets.isCommitted();
    }

    @Override
    public void afterFailure() {
        if (HAS_JPA && !Synchronizations.isTestTransaction()) { // a test's fixtures may be unflushed
            Jpa.clear();
        }
    }

    @Override
    public void beforeQueue() {
        if (HAS_HIBERNATE) {
            HibernateConnections.release();
        }
    }

    @Override
    public Snapshot beforeAttempts(List<Object> arguments) {
        if (unsupported != null) {
            return Jpa.isBound() ? unsupported : Snapshot.EMPTY;
        }
        Snapshot snapshot = HAS_HIBERNATE ? HibernateSnapshot.take(arguments) : Snapshot.EMPTY;
        return HAS_JPA ? OtherProviders.refusingChanges(snapshot) : snapshot;
    }

    private static final class Servlets {
        static boolean isCommitted() {
            try {
                return RequestContextHolder.getRequestAttributes() instanceof ServletRequestAttributes request
                        && request.getResponse() != null && request.getResponse().isCommitted();
            } catch (RuntimeException recycled) { // a task has kept the attributes of a request that is over
                return false;
            }
        }
    }

    private static final class Jpa {
        static boolean isBound() {
            return TransactionSynchronizationManager.getResourceMap().values().stream()
                    .anyMatch(EntityManagerHolder.class::isInstance);
        }

        /** Open-in-view keeps entities whose rows the rollback has restored. A retry would compute with them. */
        static void clear() {
            for (Object resource : TransactionSynchronizationManager.getResourceMap().values()) {
                if (resource instanceof EntityManagerHolder holder && holder.getEntityManager().isOpen()) {
                    holder.getEntityManager().clear();
                }
            }
        }
    }
}

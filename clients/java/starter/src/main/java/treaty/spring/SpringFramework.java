package treaty.spring;

import java.util.List;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;
import treaty.Framework;
import treaty.spring.internal.HibernateConnections;
import treaty.spring.internal.HibernateSnapshot;

/** Keeps Spring's local transactions and persistence contexts from outliving a block. */
final class SpringFramework implements Framework {
    static final boolean HAS_JPA = ClassUtils.isPresent("org.springframework.orm.jpa.EntityManagerHolder", null)
            && ClassUtils.isPresent("jakarta.persistence.EntityManager", null);
    private static final boolean HAS_HIBERNATE = HAS_JPA && ClassUtils.isPresent("org.hibernate.Session", null);

    @Override
    public void beforeBegin() {
        if (TransactionSynchronizationManager.isActualTransactionActive()) {
            throw new IllegalTransactionStateException("a global transaction cannot begin inside the local transaction "
                    + TransactionSynchronizationManager.getCurrentTransactionName() + ", which would commit after it;"
                    + " begin the global transaction first, or give a test @Transactional(propagation = NOT_SUPPORTED)");
        }
    }

    @Override
    public void afterFailure() {
        if (HAS_JPA) {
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
        return HAS_HIBERNATE ? HibernateSnapshot.take(arguments) : Snapshot.EMPTY;
    }

    private static final class Jpa {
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

package treaty.spring.internal.jpa;

import java.lang.System.Logger.Level;
import java.sql.SQLException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.resource.jdbc.spi.LogicalConnectionImplementor;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import treaty.internal.Coordinator;
import treaty.jdbc.Hook;

/** With open-in-view, Spring makes Hibernate keep its connection until the request ends, even between transactions. */
public final class HibernateConnections {
    private static final AtomicBoolean WARNED = new AtomicBoolean();

    private HibernateConnections() { }

    /** Returns the thread's idle connections to their pools. A session takes a new one for its next statement. */
    public static void release() {
        release(HibernateConnections::warn);
    }

    /** Is release() for an attempt that does not queue, and so keeps a connection no longer than without Treaty. */
    public static void releaseQuietly() {
        release(why -> { });
    }

    private static void release(Consumer<String> onKept) {
        for (Object resource : TransactionSynchronizationManager.getResourceMap().values()) {
            if (resource instanceof EntityManagerHolder holder && holder.getEntityManager().isOpen()) {
                try {
                    release(holder.getEntityManager().unwrap(SessionImplementor.class), onKept);
                } catch (SQLException | RuntimeException | LinkageError e) {
                    onKept.accept("its release failed with " + e);
                }
            }
        }
    }

    private static void release(SessionImplementor session, Consumer<String> onKept) throws SQLException {
        LogicalConnectionImplementor connection = session.getJdbcCoordinator().getLogicalConnection();
        if (!connection.isPhysicallyConnected()) {
            return;
        }
        if (session.isTransactionInProgress() || connection.getResourceRegistry().hasRegisteredResources()) {
            onKept.accept("it has an open transaction or cursor");
        } else if (Hook.isPinned(connection.getPhysicalConnection())) {
            onKept.accept("the request may have changed its session before the global transaction, as SET does");
        } else {
            connection.manualDisconnect();
        }
    }

    private static void warn(String why) {
        if (!WARNED.getAndSet(true)) {
            Coordinator.LOG.log(Level.WARNING, "a request keeps its connection while it queues for a row, because " + why
                    + "; waiters can exhaust the pool, so set spring.jpa.open-in-view=false");
        }
    }
}

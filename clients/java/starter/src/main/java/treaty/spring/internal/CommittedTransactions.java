package treaty.spring.internal;

import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.DefaultTransactionDefinition;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import treaty.Computation;

/**
 * Lets a block run in the callbacks of a local transaction that has committed. Spring keeps that transaction on the
 * thread until they return, so the block's writes would join it, and never commit.
 */
public final class CommittedTransactions implements TransactionExecutionListener {
    /** Is set only during such callbacks. */
    private static final ThreadLocal<Frame> INNERMOST = new ThreadLocal<>();

    private final PlatformTransactionManager manager;

    /** A local transaction. Its manager is null unless it has committed. */
    private record Frame(TransactionExecution local, PlatformTransactionManager committedBy, Frame outer) { }

    CommittedTransactions(PlatformTransactionManager manager) {
        this.manager = manager;
    }

    /** Runs the block, and suspends the thread's local transaction meanwhile if that has committed. */
    public static <T, E extends Throwable> T suspendFor(Computation<T, E> block) throws E {
        Frame frame = INNERMOST.get();
        if (frame == null || frame.committedBy() == null) {
            return block.call();
        }
        var suspension = frame.committedBy()
                .getTransaction(new DefaultTransactionDefinition(TransactionDefinition.PROPAGATION_NOT_SUPPORTED));
        // With synchronization, the attempts would share a connection and MyBatis's cache.
        boolean synchronizes = suspension instanceof DefaultTransactionStatus status && status.isNewSynchronization();
        if (synchronizes) {
            TransactionSynchronizationManager.clearSynchronization();
        }
        INNERMOST.remove();
        try {
            return block.call();
        } finally {
            INNERMOST.set(frame);
            if (synchronizes) {
                TransactionSynchronizationManager.initSynchronization();
            }
            frame.committedBy().commit(suspension);
        }
    }

    @Override
    public void afterBegin(TransactionExecution local, Throwable failure) {
        if (failure == null && INNERMOST.get() != null) {
            INNERMOST.set(new Frame(local, null, INNERMOST.get()));
        }
    }

    @Override
    public void beforeCommit(TransactionExecution local) {
        if (local.isNewTransaction() && TransactionSynchronizationManager.isSynchronizationActive()) {
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public int getOrder() {
                    return HIGHEST_PRECEDENCE;
                }

                @Override
                public void afterCommit() {
                    leave(local);
                    INNERMOST.set(new Frame(local, manager, INNERMOST.get()));
                }
            });
        }
    }

    /** Spring calls it after the callbacks. */
    @Override
    public void afterCommit(TransactionExecution local, Throwable failure) {
        leave(local);
    }

    @Override
    public void afterRollback(TransactionExecution local, Throwable failure) {
        leave(local);
    }

    private static void leave(TransactionExecution local) {
        for (Frame frame = INNERMOST.get(); frame != null; frame = frame.outer()) {
            if (frame.local() == local) {
                INNERMOST.set(frame.outer());
            }
        }
    }
}

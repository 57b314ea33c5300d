package treaty.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Runs a bean's method in a global transaction, as {@link treaty.Block} does. Any exception rolls it back, also a
 * checked one, and so does a returned future that fails. A {@code @Transactional} on the same method commits first.
 *
 * <p>A {@code @TransactionalEventListener} of an event that is published inside runs like {@link treaty.Treaty#afterCommit}:
 * after the global outcome, and outside. AFTER_COMMIT needs both the global commit and that of the publisher's local
 * transaction, if it has one; AFTER_ROLLBACK runs otherwise. By then the local transaction's persistence context may be
 * closed, so put values into the event, not lazy entities. BEFORE_COMMIT listeners stay with the local transaction. A
 * callee never learns the outcome, so it refuses the event, unless {@code treaty.early-listeners} names the listener.
 * The afterCommit of a TransactionSynchronization of your own follows the same rules.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.METHOD, ElementType.TYPE})
public @interface GlobalTransaction {
    /** The name in the console. The default is the class and the method. */
    String name() default "";

    /** When the coordinator rolls back, such as {@code 30s} or {@code ${shop.timeout}}. Its default is a minute. */
    String timeout() default "";

    /** How often the method may run in all, each time in a new transaction, if it meets lock conflicts. */
    int attempts() default 1;

    /** A SpEL expression on the parameters for the key that operators search for, such as {@code #order.id}. */
    String businessKey() default "";

    /** Whether to begin an independent transaction even if the thread is in one. */
    boolean requiresNew() default false;
}

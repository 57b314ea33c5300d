package treaty.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Makes a controller's route join the global transaction that its {@code TX_XID} or {@code TX-XID} header names. Other
 * routes ignore these headers. Keep the route private: whoever knows an xid can join it.
 *
 * <p>A successful response is held until the request's writes have committed, and becomes 500 if they fail.
 *
 * <p>Exempt the route from Spring Security's CSRF check, and from a login form.
 *
 * <p>With the filter {@code treaty-provider}, the annotation does the same for a Dubbo service or its method.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.METHOD, ElementType.TYPE})
public @interface JoinsTransaction {
    /** Whether a request without an xid gets 400. Otherwise it runs outside any global transaction. */
    boolean required() default true;

    /** Whether to run once for each {@code Idempotency-Key}, and replay the response. See {@link treaty.Once}. */
    boolean once() default false;

    /**
     * Whether a request without an xid passes despite {@link #once}, whatever {@link #required} says. Such a request runs
     * outside any global transaction, and runs again if it is repeated.
     */
    boolean optional() default false;
}

package treaty.spring.internal;

import java.lang.reflect.Method;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.stream.Stream;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.ProxyMethodInvocation;
import org.springframework.aop.support.AopUtils;
import org.springframework.aop.support.StaticMethodMatcherPointcutAdvisor;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.core.annotation.MergedAnnotations.SearchStrategy;
import treaty.Computation;
import treaty.Treaty;
import treaty.internal.Context;
import treaty.internal.Scope;

/**
 * Takes one call's lock conflict past a circuit breaker. The breaker sees a call that returns null, so it counts no
 * failure and runs no fallback, whatever its configuration. The caller gets the exception, and cannot commit.
 */
final class ConflictBypass {
    private static final String KEY = ConflictBypass.class.getName();

    private final Scope scope;
    private volatile Throwable conflict;

    ConflictBypass(Scope scope) {
        this.scope = scope;
    }

    /** Runs the code inside the breaker, and returns null after a conflict. */
    <T, E extends Throwable> T hide(Computation<T, E> code) throws E {
        try {
            return code.call();
        } catch (Throwable error) {
            if (!keeps(error)) {
                throw error;
            }
            return null;
        }
    }

    /** Runs the breaker, and throws the hidden exception, which the code inside has thrown as an E. */
    @SuppressWarnings("unchecked")
    <T, E extends Throwable> T reveal(Computation<T, E> breaker) throws E {
        try {
            T result = breaker.call();
            if (conflict == null) {
                return result;
            }
        } catch (RuntimeException error) { // a result predicate may fail on the null
            if (conflict == null) {
                throw error;
            }
        }
        throw (E) conflict;
    }

    /** As for a block's attempts, any failure after a callee's conflict counts, because decoders replace exceptions. */
    private boolean keeps(Throwable error) {
        if (!Treaty.isConflict(error) && !scope.hasConflict()) {
            return false;
        }
        scope.note(error);
        scope.markConflict(null);
        scope.lose("a call in a circuit breaker, or with a fallback, has met a lock conflict", error);
        conflict = error;
        return true;
    }

    /** The advice before Resilience4j's aspects. */
    static Object outside(MethodInvocation call) throws Throwable {
        Scope scope = Context.current().scope();
        if (scope.xid() == null) {
            return call.proceed();
        }
        var bypass = new ConflictBypass(scope);
        ((ProxyMethodInvocation) call).setUserAttribute(KEY, bypass);
        if (!isAsync(call)) {
            return bypass.reveal(call::proceed);
        }
        return ((CompletionStage<?>) call.proceed()).whenComplete((result, error) -> {
            if (bypass.conflict != null) {
                throw bypass.conflict instanceof CompletionException e ? e : new CompletionException(bypass.conflict);
            }
        });
    }

    /** The advice after Resilience4j's aspects, which may have changed the thread. */
    static Object inside(MethodInvocation call) throws Throwable {
        if (!(((ProxyMethodInvocation) call).getUserAttribute(KEY) instanceof ConflictBypass bypass)) {
            return call.proceed();
        }
        Object result = bypass.hide(call::proceed);
        if (!isAsync(call)) {
            return result;
        }
        return result == null ? CompletableFuture.completedFuture(null) : ((CompletionStage<?>) result).exceptionallyCompose(
                error -> bypass.keeps(error) ? CompletableFuture.completedFuture(null) : CompletableFuture.failedFuture(error));
    }

    private static boolean isAsync(MethodInvocation call) {
        return CompletionStage.class.isAssignableFrom(call.getMethod().getReturnType());
    }

    /** Applies advice to methods with Resilience4j's CircuitBreaker, or with any fallbackMethod. */
    static final class Guarded extends StaticMethodMatcherPointcutAdvisor {
        private static final long serialVersionUID = 1L;

        Guarded(MethodInterceptor advice) {
            super(advice);
        }

        @Override
        public boolean matches(Method method, Class<?> type) {
            return Stream.of(AopUtils.getMostSpecificMethod(method, type), type)
                    .flatMap(on -> MergedAnnotations.from(on, SearchStrategy.TYPE_HIERARCHY).stream())
                    .filter(found -> found.getType().getName().startsWith("io.github.resilience4j."))
                    .anyMatch(found -> found.getType().getSimpleName().equals("CircuitBreaker")
                            || !found.getValue("fallbackMethod", String.class).orElse("").isEmpty());
        }
    }
}

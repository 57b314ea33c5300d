package treaty.spring.internal;

import java.lang.System.Logger.Level;
import java.lang.annotation.Annotation;
import java.lang.reflect.Method;
import java.time.Duration;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Flow;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.Advisor;
import org.springframework.aop.ProxyMethodInvocation;
import org.springframework.aop.support.AopUtils;
import org.springframework.aop.support.ComposablePointcut;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.aop.support.annotation.AnnotationMatchingPointcut;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.convert.DurationStyle;
import org.springframework.context.expression.MethodBasedEvaluationContext;
import org.springframework.core.DefaultParameterNameDiscoverer;
import org.springframework.core.KotlinDetector;
import org.springframework.core.ReactiveAdapterRegistry;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.core.env.Environment;
import org.springframework.expression.spel.standard.SpelExpressionParser;
import org.springframework.scheduling.annotation.Async;
import org.springframework.util.ReflectionUtils;
import treaty.Computation;
import treaty.Treaty;
import treaty.UnknownOutcomeException;
import treaty.internal.Context;
import treaty.internal.Coordinator;
import treaty.internal.Scope;
import treaty.spring.GlobalTransaction;
import treaty.spring.Outside;

/** Implements GlobalTransaction and Outside, and notices the failure of a void Async method. */
public final class AnnotationAdvice implements MethodInterceptor {
    /** Inside method security, and outside Transactional, so that Hibernate flushes before the global commit. */
    private static final int ORDER = 1000;
    private static final Duration DEFAULT_TIMEOUT = Duration.ofMinutes(1);
    /** The invocation's attribute with the error of an attempt that may have committed. Its clones share it. */
    private static final String UNKNOWN = UnknownOutcomeException.class.getName();
    /** A method answers through such a parameter before it returns, and Treaty cannot hold that answer. */
    private static final Set<String> EARLY_REPLIES = Set.of("org.apache.dubbo.common.stream.StreamObserver",
            "org.apache.dubbo.rpc.AsyncContext", "jakarta.servlet.AsyncContext",
            "org.springframework.web.context.request.async.DeferredResult");

    private final Set<Method> warned = ConcurrentHashMap.newKeySet();
    private final ObjectProvider<Treaty> treaty;
    private final Environment environment;
    private final boolean refuseDeferred;

    public AnnotationAdvice(ObjectProvider<Treaty> treaty, Environment environment) {
        this.treaty = treaty;
        this.environment = environment;
        this.refuseDeferred = Safeguard.REFUSE_DEFERRED.isOn(environment);
    }

    public Advisor advisor() {
        return advisorOf(this);
    }

    /** Does all but the transaction. Outside also covers a fallback, and an Async method fails with its last attempt. */
    Advisor outerHalf() {
        return advisorOf(invocation -> around(invocation, false));
    }

    /** Gives each attempt of a retry its own transaction, unless the last one may have committed. */
    Advisor innerHalf() {
        return advisorOf(invocation -> {
            Class<?> type = AopUtils.getTargetClass(invocation.getThis());
            Method method = AopUtils.getMostSpecificMethod(invocation.getMethod(), type);
            GlobalTransaction global = globalOf(method, type);
            var shared = (ProxyMethodInvocation) invocation;
            if (global == null) {
                return invocation.proceed();
            } else if (shared.getUserAttribute(UNKNOWN) instanceof UnknownOutcomeException earlier) {
                throw earlier;
            }
            try {
                return transact(global, method, invocation);
            } catch (UnknownOutcomeException e) {
                shared.setUserAttribute(UNKNOWN, e);
                throw e;
            }
        });
    }

    private static Advisor advisorOf(MethodInterceptor advice) {
        var advisor = new DefaultPointcutAdvisor(annotated(GlobalTransaction.class).union(annotated(Outside.class))
                .union(annotated(Async.class)), advice);
        advisor.setOrder(ORDER);
        return advisor;
    }

    private static ComposablePointcut annotated(Class<? extends Annotation> type) {
        return new ComposablePointcut(new AnnotationMatchingPointcut(type, true))
                .union(new AnnotationMatchingPointcut(null, type, true));
    }

    /** The method's own annotation overrides either one of its class. */
    private static boolean isOutside(Method method, Class<?> type) {
        return AnnotatedElementUtils.hasAnnotation(method, Outside.class)
                || AnnotatedElementUtils.hasAnnotation(type, Outside.class)
                        && !AnnotatedElementUtils.hasAnnotation(method, GlobalTransaction.class);
    }

    /** Returns the annotation that applies to the method, or null. */
    static GlobalTransaction globalOf(Method method, Class<?> type) {
        if (ReflectionUtils.isObjectMethod(method)) {
            return null;
        }
        GlobalTransaction own = AnnotatedElementUtils.findMergedAnnotation(method, GlobalTransaction.class);
        return own != null || isOutside(method, type) ? own
                : AnnotatedElementUtils.findMergedAnnotation(type, GlobalTransaction.class);
    }

    private static String nameOf(Method method) {
        return method.getDeclaringClass().getSimpleName() + "." + method.getName();
    }

    /** Says why the method's work would run after it has returned, or returns null. */
    private static String deferralOf(Method method, Class<?> returned) {
        String kind = KotlinDetector.isSuspendingFunction(method) ? " is a suspend function"
                : Callable.class.isAssignableFrom(returned) ? " returns a Callable"
                : returned.getName().equals("org.springframework.web.context.request.async.WebAsyncTask")
                        ? " returns a WebAsyncTask" : null;
        return kind == null ? null : kind + ", whose work runs after the global commit";
    }

    private void requireImmediate(Method method, Class<?> returned) {
        String deferral = refuseDeferred ? deferralOf(method, returned) : null;
        if (deferral != null) {
            throw new IllegalStateException(nameOf(method) + deferral + "; move @GlobalTransaction to a blocking method"
                    + " of another bean, and call that from the work");
        }
    }

    /** A gRPC handler is unbound only without Treaty's interceptor, which would hold its status. */
    private void warnOfEarlyReply(Method method) {
        Scope scope = Context.current().scope();
        for (Class<?> type : method.getParameterTypes()) {
            boolean grpc = scope == Scope.UNBOUND && type.getName().equals("io.grpc.stub.StreamObserver");
            if (scope.xid() == null && (grpc || EARLY_REPLIES.contains(type.getName())) && warned.add(method)) {
                Coordinator.LOG.log(Level.WARNING, nameOf(method) + " can answer through its " + type.getSimpleName()
                        + " before its transaction is decided, so a client can see a success that rolls back; "
                        + (grpc ? "install TreatyServerInterceptor, or " : "") + "answer from the method that calls it");
            }
        }
    }

    @Override
    public Object invoke(MethodInvocation invocation) throws Throwable {
        return around(invocation, true);
    }

    private Object around(MethodInvocation invocation, boolean transacts) throws Throwable {
        if (ReflectionUtils.isObjectMethod(invocation.getMethod())) {
            return invocation.proceed();
        }
        Class<?> type = AopUtils.getTargetClass(invocation.getThis());
        Method method = AopUtils.getMostSpecificMethod(invocation.getMethod(), type);
        boolean outside = isOutside(method, type);
        GlobalTransaction global = globalOf(method, type);
        Context context = Context.current();
        boolean isTask = context.task() != null && (AnnotatedElementUtils.hasAnnotation(method, Async.class)
                || AnnotatedElementUtils.hasAnnotation(type, Async.class));
        boolean independent = outside || global != null && global.requiresNew();
        if (isTask && independent) {
            context.task().finish(null);
        }
        try {
            Computation<Object, Throwable> code =
                    () -> global == null || !transacts ? invocation.proceed() : transact(global, method, invocation);
            // No transaction waits for an independent task.
            return outside && !isTask ? Context.callOutside(code) : (outside ? Context.OUTSIDE : context).call(code);
        } catch (Throwable error) {
            if (isTask && !independent && method.getReturnType() == void.class) { // no caller gets this error
                context.scope().lose("the @Async method " + method.getName() + " has failed", error);
            }
            throw error;
        }
    }

    private Object transact(GlobalTransaction options, Method method, MethodInvocation invocation) throws Throwable {
        String name = nameOf(method);
        Class<?> returned = method.getReturnType();
        if (Flow.Publisher.class.isAssignableFrom(returned) || !Future.class.isAssignableFrom(returned)
                && ReactiveAdapterRegistry.getSharedInstance().getAdapter(returned) != null) {
            throw new IllegalStateException(name + " returns a " + returned.getSimpleName() + ", whose work would run"
                    + " after the global commit; @GlobalTransaction needs a plain result or a Future");
        }
        requireImmediate(method, returned);
        warnOfEarlyReply(method);
        Duration timeout = options.timeout().isEmpty() ? null
                : DurationStyle.detectAndParse(environment.resolveRequiredPlaceholders(options.timeout()));
        String businessKey = options.businessKey().isEmpty() ? null : new SpelExpressionParser()
                .parseExpression(options.businessKey()).getValue(new MethodBasedEvaluationContext(invocation.getThis(),
                        method, invocation.getArguments(), new DefaultParameterNameDiscoverer()), String.class);
        return treaty.getObject().transaction(options.name().isEmpty() ? name : options.name()).timeout(timeout)
                .businessKey(businessKey).attempts(options.attempts()).requiresNew(options.requiresNew())
                .arguments(invocation.getArguments()).call(() -> {
                    // A clone, because each attempt must pass the further advice again.
                    Object result = ((ProxyMethodInvocation) invocation).invocableClone().proceed();
                    if (result instanceof Future<?> future) {
                        await(future, timeout == null ? DEFAULT_TIMEOUT : timeout);
                    } else if (result != null) { // the declared type may be Object
                        requireImmediate(method, result.getClass());
                    }
                    return result;
                });
    }

    private static void await(Future<?> future, Duration timeout) throws Throwable {
        try {
            future.get(timeout.toMillis(), TimeUnit.MILLISECONDS);
        } catch (ExecutionException e) {
            throw e.getCause();
        } catch (TimeoutException e) {
            throw new IllegalStateException("the future of a @GlobalTransaction has outlasted its timeout", e);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw new IllegalStateException("the wait for the future of a @GlobalTransaction was interrupted", e);
        }
    }
}

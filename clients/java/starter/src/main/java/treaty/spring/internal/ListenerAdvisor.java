package treaty.spring.internal;

import java.lang.System.Logger.Level;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.support.AopUtils;
import org.springframework.aop.support.StaticMethodMatcherPointcutAdvisor;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.core.annotation.MergedAnnotations.SearchStrategy;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;
import treaty.internal.Context;
import treaty.internal.Coordinator;
import treaty.internal.Scope;

/** Starts Spring's message listeners outside global transactions, unless their thread has a context. */
public final class ListenerAdvisor extends StaticMethodMatcherPointcutAdvisor {
    private static final long serialVersionUID = 1L;
    /** The meta-annotation of KafkaListener, KafkaHandler, RabbitListener, JmsListener and the like. */
    private static final String MAPPING = "org.springframework.messaging.handler.annotation.MessageMapping";

    public ListenerAdvisor() {
        super((MethodInterceptor) ListenerAdvisor::startOutside);
        boolean hasMessaging = ClassUtils.isPresent(MAPPING, null);
        Map<Class<?>, Boolean> known = new ConcurrentHashMap<>();
        setClassFilter(type -> hasMessaging && known.computeIfAbsent(ClassUtils.getUserClass(type), ListenerAdvisor::canAdvise));
        setOrder(HIGHEST_PRECEDENCE + 2); // after ExposeInvocationInterceptor, and before any aspect that writes
    }

    static Object startOutside(MethodInvocation call) throws Throwable {
        return Context.current().scope() == Scope.UNBOUND ? Context.PUBLIC.call(call::proceed) : call.proceed();
    }

    @Override
    public boolean matches(Method method, Class<?> type) {
        return isListener(AopUtils.getMostSpecificMethod(method, type));
    }

    private static boolean isListener(Method method) {
        return MergedAnnotations.from(method, SearchStrategy.TYPE_HIERARCHY).isPresent(MAPPING);
    }

    /** A proxy would break a bean whose listener it cannot override. */
    private static boolean canAdvise(Class<?> type) {
        List<Method> listeners = Stream.of(ReflectionUtils.getAllDeclaredMethods(type)).filter(ListenerAdvisor::isListener)
                .toList();
        for (Method listener : listeners) {
            if (Modifier.isFinal(type.getModifiers()) || (listener.getModifiers() & (Modifier.PRIVATE | Modifier.FINAL)) != 0) {
                Coordinator.LOG.log(Level.WARNING, "the listeners of " + type.getName() + " do not start outside global"
                        + " transactions, so their writes are refused; make " + listener.getName() + " public, and neither"
                        + " it nor its class final, or use Treaty.outside in them");
                return false;
            }
        }
        return !listeners.isEmpty();
    }
}

package treaty.spring.internal;

import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.springframework.aop.Advisor;
import org.springframework.aop.aspectj.AspectJPrecedenceInformation;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.config.SmartInstantiationAwareBeanPostProcessor;
import org.springframework.core.Ordered;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.core.annotation.MergedAnnotations.SearchStrategy;
import org.springframework.core.env.Environment;
import org.springframework.transaction.interceptor.BeanFactoryTransactionAttributeSourceAdvisor;
import org.springframework.transaction.interceptor.TransactionInterceptor;
import org.springframework.util.ReflectionUtils;
import treaty.Treaty;

/**
 * Places Treaty's advice in each proxy where no order number can: Spring Retry's order is directly before that of
 * Transactional, which is the last. It also reports the methods that GlobalTransaction does not protect.
 */
public final class AdvicePostProcessor implements SmartInstantiationAwareBeanPostProcessor, Ordered {
    private final BeanFactory beans;
    private final Safeguard insideRetries;
    private final Safeguard circuitBreakers;
    private final Safeguard refuseDeferred;
    private final Safeguard rollBackHandled;

    public AdvicePostProcessor(BeanFactory beans, Environment environment) {
        this.beans = beans;
        this.insideRetries = new Safeguard(environment, Safeguard.INSIDE_RETRIES);
        this.circuitBreakers = new Safeguard(environment, Safeguard.CIRCUIT_BREAKERS);
        this.refuseDeferred = new Safeguard(environment, Safeguard.REFUSE_DEFERRED);
        this.rollBackHandled = new Safeguard(environment, Safeguard.ROLL_BACK_HANDLED);
    }

    /** Directly after the auto-proxy creator, before another post-processor can wrap its proxy. */
    @Override
    public int getOrder() {
        return HIGHEST_PRECEDENCE + 1;
    }

    /** A bean in a circular reference shows its proxy only here. */
    @Override
    public Object getEarlyBeanReference(Object bean, String name) {
        return postProcessAfterInitialization(bean, name);
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (!(bean instanceof Advised proxy) || proxy.isFrozen()) {
            return bean;
        }
        boolean watched = Arrays.stream(proxy.getAdvisors()).anyMatch(
                advisor -> advisor instanceof DefaultPointcutAdvisor && advisor.getAdvice() instanceof RollbackOnlyAdvice);
        for (Advisor advisor : proxy.getAdvisors()) {
            if (advisor instanceof DefaultPointcutAdvisor && advisor.getAdvice() instanceof AnnotationAdvice advice) {
                if (inspect(proxy.getTargetClass())) {
                    moveInsideRetries(proxy, advisor, advice);
                }
            } else if (!watched && advisor instanceof BeanFactoryTransactionAttributeSourceAdvisor local
                    && local.getAdvice() instanceof TransactionInterceptor interceptor) {
                proxy.addAdvisor(proxy.indexOf(local) + 1, new DefaultPointcutAdvisor(local.getPointcut(),
                        new RollbackOnlyAdvice(beans.getBeanProvider(Treaty.class),
                                interceptor.getTransactionAttributeSource(), rollBackHandled)));
            }
        }
        if (circuitBreakers.isOn()) {
            addConflictBypass(proxy);
        }
        return bean;
    }

    private void addConflictBypass(Advised proxy) {
        Advisor[] chain = proxy.getAdvisors();
        int[] aspects = IntStream.range(0, chain.length).filter(i -> chain[i] instanceof AspectJPrecedenceInformation aspect
                && beans.containsBean(aspect.getAspectName()) && isResilience(beans.getType(aspect.getAspectName()))).toArray();
        if (aspects.length == 0 || Arrays.stream(chain).anyMatch(ConflictBypass.Guarded.class::isInstance)) {
            return;
        }
        proxy.addAdvisor(aspects[aspects.length - 1] + 1, new ConflictBypass.Guarded(ConflictBypass::inside));
        proxy.addAdvisor(aspects[0], new ConflictBypass.Guarded(ConflictBypass::outside));
    }

    /** Warns of the class's hazards, and returns whether its transactions are to begin inside its retries. */
    private boolean inspect(Class<?> type) {
        boolean moves = false;
        for (Method method : ReflectionUtils.getUniqueDeclaredMethods(type, ReflectionUtils.USER_DECLARED_METHODS)) {
            if (AnnotationAdvice.globalOf(method, type) == null) {
                continue;
            }
            String name = AnnotationAdvice.nameOf(method);
            String deferral = AnnotationAdvice.deferralOf(method, method.getReturnType());
            if (deferral != null) {
                refuseDeferred.covers(name + deferral + ", so @GlobalTransaction does not protect it");
            }
            if (Stream.of(method, type).flatMap(on -> MergedAnnotations.from(on, SearchStrategy.TYPE_HIERARCHY).stream())
                    .anyMatch(annotation -> isResilience(annotation.getType()))) {
                moves |= insideRetries.covers(name + " retries or falls back inside its global transaction, so the"
                        + " writes of a failed attempt commit");
            }
        }
        return moves;
    }

    private void moveInsideRetries(Advised proxy, Advisor whole, AnnotationAdvice advice) {
        Advisor[] chain = proxy.getAdvisors();
        int last = proxy.indexOf(whole);
        // The local transaction must stay inside, even if the application has ordered it before the retries.
        for (int i = last + 1; i < chain.length && !(chain[i] instanceof BeanFactoryTransactionAttributeSourceAdvisor); i++) {
            if (isResilience(chain[i] instanceof AspectJPrecedenceInformation aspect
                    ? beans.getType(aspect.getAspectName()) : chain[i].getClass())) {
                last = i;
            }
        }
        proxy.addAdvisor(last + 1, advice.innerHalf());
        proxy.replaceAdvisor(whole, advice.outerHalf());
    }

    private static boolean isResilience(Class<?> type) {
        return type != null && (type.getName().startsWith("org.springframework.retry.")
                || type.getName().startsWith("io.github.resilience4j."));
    }
}

package treaty.spring.internal;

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
 * Transactional, which is the last.
 */
public final class AdvicePostProcessor implements SmartInstantiationAwareBeanPostProcessor, Ordered {
    private final BeanFactory beans;
    private final boolean insideRetries;
    private final boolean circuitBreakers;
    private final boolean rollBackHandled;

    public AdvicePostProcessor(BeanFactory beans, Environment environment) {
        this.beans = beans;
        this.insideRetries = Safeguard.INSIDE_RETRIES.isOn(environment);
        this.circuitBreakers = Safeguard.CIRCUIT_BREAKERS.isOn(environment);
        this.rollBackHandled = Safeguard.ROLL_BACK_HANDLED.isOn(environment);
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
                if (insideRetries && retriesGlobalMethod(proxy.getTargetClass())) {
                    moveInsideRetries(proxy, advisor, advice);
                }
            } else if (!watched && advisor instanceof BeanFactoryTransactionAttributeSourceAdvisor local
                    && local.getAdvice() instanceof TransactionInterceptor interceptor) {
                proxy.addAdvisor(proxy.indexOf(local) + 1, new DefaultPointcutAdvisor(local.getPointcut(),
                        new RollbackOnlyAdvice(beans.getBeanProvider(Treaty.class),
                                interceptor.getTransactionAttributeSource(), rollBackHandled)));
            }
        }
        if (circuitBreakers) {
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

    /** Returns whether one of the class's GlobalTransaction methods retries or falls back. */
    private static boolean retriesGlobalMethod(Class<?> type) {
        return Stream.of(ReflectionUtils.getUniqueDeclaredMethods(type, ReflectionUtils.USER_DECLARED_METHODS))
                .filter(method -> AnnotationAdvice.globalOf(method, type) != null)
                .flatMap(method -> Stream.of(method, type))
                .flatMap(on -> MergedAnnotations.from(on, SearchStrategy.TYPE_HIERARCHY).stream())
                .anyMatch(annotation -> isResilience(annotation.getType()));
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

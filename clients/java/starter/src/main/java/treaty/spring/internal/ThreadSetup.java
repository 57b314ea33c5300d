package treaty.spring.internal;

import java.util.List;
import java.util.function.Predicate;
import java.util.stream.Stream;
import org.slf4j.MDC;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.env.Environment;
import org.springframework.util.ClassUtils;
import org.springframework.util.PatternMatchUtils;
import treaty.internal.Context;

/** Puts libraries' own threads outside global transactions, and the xid into the MDC, before a bean starts a thread. */
public final class ThreadSetup implements BeanFactoryPostProcessor, DisposableBean {
    private static final String MDC_KEY = "treatyXid";
    /** Spring Session's cleanup, and Quartz's start after spring.quartz.startup-delay. */
    private static final List<String> KNOWN = List.of("spring-session-*", "Quartz Scheduler [*]");

    private final Predicate<Thread> isOutside;

    public ThreadSetup(Environment environment) {
        String[] names = Stream.concat(KNOWN.stream(), Binder.get(environment)
                .bind("treaty.outside-threads", Bindable.listOf(String.class)).orElse(List.of()).stream())
                .toArray(String[]::new);
        // Quartz's threads have configurable names, but classes of their own.
        isOutside = thread -> thread.getClass().getName().startsWith("org.quartz.")
                || PatternMatchUtils.simpleMatch(names, thread.getName());
    }

    @Override
    public void postProcessBeanFactory(ConfigurableListableBeanFactory beans) {
        Context.OUTSIDE_THREADS.add(isOutside);
        if (ClassUtils.isPresent("org.slf4j.MDC", null)) {
            Context.observeXids(xid -> {
                if (xid == null) {
                    MDC.remove(MDC_KEY);
                } else {
                    MDC.put(MDC_KEY, xid);
                }
            });
        }
    }

    @Override
    public void destroy() {
        Context.OUTSIDE_THREADS.remove(isOutside);
    }
}

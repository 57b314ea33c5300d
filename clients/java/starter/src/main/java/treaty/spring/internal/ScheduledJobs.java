package treaty.spring.internal;

import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.scheduling.SchedulingAwareRunnable;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.annotation.SchedulingConfigurer;
import org.springframework.scheduling.config.ScheduledTaskRegistrar;

/**
 * Starts Scheduled methods outside global transactions. It wraps the registrar's scheduler, because a proxy of the bean
 * would break a private method. As an auto-configured bean, it runs after the application's configurers.
 */
public final class ScheduledJobs implements SchedulingConfigurer {
    @Override
    public void configureTasks(ScheduledTaskRegistrar registrar) {
        if (registrar.getScheduler() != null) {
            registrar.setTaskScheduler((TaskScheduler) Proxies.around(registrar.getScheduler(), call -> {
                Object[] arguments = call.getArguments();
                // The registrar wraps each job in this type, whose qualifier selects the scheduler.
                if (arguments.length > 0 && arguments[0] instanceof SchedulingAwareRunnable job) {
                    var proxy = new ProxyFactory(job);
                    proxy.addAdvice((MethodInterceptor) ListenerAdvisor::startOutside);
                    arguments[0] = proxy.getProxy();
                }
                return call.proceed();
            }));
        }
    }
}

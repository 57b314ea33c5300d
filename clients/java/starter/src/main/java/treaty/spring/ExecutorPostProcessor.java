package treaty.spring;

import java.util.List;
import java.util.concurrent.Executor;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.core.task.SimpleAsyncTaskExecutor;
import org.springframework.core.task.TaskDecorator;
import org.springframework.core.task.support.TaskExecutorAdapter;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.annotation.AsyncConfigurer;
import org.springframework.scheduling.concurrent.ConcurrentTaskExecutor;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;
import treaty.Treaty;
import treaty.spring.internal.Proxies;

/**
 * Makes Spring's executors carry the transaction into their tasks, around the application's own TaskDecorator.
 * Schedulers are left alone: a periodic job does not belong to the transaction that scheduled it.
 */
final class ExecutorPostProcessor implements BeanPostProcessor {
    private static final List<Class<?>> DECORATABLE = List.of(ThreadPoolTaskExecutor.class,
            SimpleAsyncTaskExecutor.class, ConcurrentTaskExecutor.class, TaskExecutorAdapter.class);

    @Override
    public Object postProcessBeforeInitialization(Object bean, String name) {
        decorate(bean);
        return bean;
    }

    /** The executor of an AsyncConfigurer is often no bean. */
    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        return !(bean instanceof AsyncConfigurer) ? bean : Proxies.around(bean, call -> {
            Object result = call.proceed();
            boolean wraps = call.getMethod().getName().equals("getAsyncExecutor")
                    && call.getMethod().getReturnType() == Executor.class && result != null;
            return !decorate(result) && wraps ? Treaty.wrapExecutor((Executor) result) : result;
        });
    }

    /** Returns whether the object is an executor that takes a TaskDecorator. None of them has a getter for it. */
    private static boolean decorate(Object executor) {
        if (executor instanceof TaskScheduler || DECORATABLE.stream().noneMatch(type -> type.isInstance(executor))) {
            return false;
        }
        var own = (TaskDecorator) new DirectFieldAccessor(executor).getPropertyValue("taskDecorator");
        if (!(own instanceof Carrier)) {
            new BeanWrapperImpl(executor).setPropertyValue("taskDecorator", new Carrier(own));
        }
        return true;
    }

    private record Carrier(TaskDecorator own) implements TaskDecorator {
        @Override
        public Runnable decorate(Runnable task) {
            return Treaty.wrap(own == null ? task : own.decorate(task));
        }
    }
}

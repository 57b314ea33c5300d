package treaty.spring.internal;

import java.util.function.Supplier;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import treaty.Treaty;
import treaty.internal.Clients;

/** Gives the bean Treaty to the transports. Dubbo's filters and gRPC's interceptors are no beans, so they cannot inject it. */
public final class DefaultClient implements BeanFactoryPostProcessor, SmartInitializingSingleton, DisposableBean {
    private final Supplier<Treaty> supplier = this::find;
    private ConfigurableListableBeanFactory beans;
    private volatile Treaty client;

    private Treaty find() {
        if (client == null) {
            client = beans.getBeanProvider(Treaty.class).getIfUnique();
        }
        return client;
    }

    @Override
    public void postProcessBeanFactory(ConfigurableListableBeanFactory factory) {
        beans = factory;
        Clients.OF_FRAMEWORKS.addFirst(supplier);
    }

    /** A first call during the shutdown could no longer get the bean. */
    @Override
    public void afterSingletonsInstantiated() {
        find();
    }

    @Override
    public void destroy() {
        Clients.OF_FRAMEWORKS.remove(supplier);
    }
}

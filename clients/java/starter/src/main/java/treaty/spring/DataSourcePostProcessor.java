package treaty.spring;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.Ordered;
import org.springframework.core.env.Environment;
import org.springframework.util.ClassUtils;
import org.springframework.util.function.SingletonSupplier;
import treaty.Treaty;
import treaty.spring.internal.Proxies;

/** Hooks DataSource beans. It is ordered, so the wrappers of most other post-processors go around the hook. */
final class DataSourcePostProcessor implements BeanPostProcessor, SmartInitializingSingleton, Ordered {
    private static final boolean HAS_HIKARI = ClassUtils.isPresent("com.zaxxer.hikari.HikariDataSource", null);

    private final ObjectProvider<Treaty> treaty;
    private final ListableBeanFactory beans;
    /** Null for all. */
    private final List<String> names;

    DataSourcePostProcessor(ObjectProvider<Treaty> treaty, Environment environment, ListableBeanFactory beans) {
        this.treaty = treaty;
        this.beans = beans;
        this.names = Binder.get(environment).bind("treaty.data-sources", Bindable.listOf(String.class)).orElse(null);
    }

    @Override
    public int getOrder() {
        return 0;
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (!(bean instanceof DataSource pool) || names != null && !names.contains(name)) {
            return bean;
        }
        Supplier<DataSource> hooked = SingletonSupplier.of(() -> treaty.getObject().hook(pool));
        Runnable keepConnections = HAS_HIKARI ? new HikariRefusals(pool) : () -> { };
        return Proxies.around(pool, call -> {
            if (!call.getMethod().getName().equals("getConnection")) {
                return call.proceed();
            }
            Connection connection = connect(hooked.get(), call.getArguments());
            keepConnections.run();
            return connection;
        });
    }

    private static Connection connect(DataSource pool, Object[] login) throws SQLException {
        return login.length == 0 ? pool.getConnection() : pool.getConnection((String) login[0], (String) login[1]);
    }

    /** A misspelt name would leave its pool without the hook. */
    @Override
    public void afterSingletonsInstantiated() {
        List<String> found = List.of(beans.getBeanNamesForType(DataSource.class));
        if (names != null && !found.containsAll(names)) {
            throw new IllegalStateException("treaty.data-sources names " + names + ", but the DataSource beans are "
                    + found);
        }
    }
}

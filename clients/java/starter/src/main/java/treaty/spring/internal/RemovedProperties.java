package treaty.spring.internal;

import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.source.ConfigurationPropertySource;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.core.env.Environment;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import treaty.internal.Variables;

/**
 * Refuses treaty.server and treaty.compat, which Spring would silently ignore. As a post-processor it runs before any
 * bean starts, also with lazy initialization or the application's own client.
 *
 * <p>Relaxed binding gives the variables TREATY_SERVER and TREATY_COMPAT the same names, and lets them hide a file's
 * properties. So each property source is checked by itself.
 */
public final class RemovedProperties implements BeanFactoryPostProcessor {
    private final Environment environment;

    public RemovedProperties(Environment environment) {
        this.environment = environment;
    }

    @Override
    public void postProcessBeanFactory(ConfigurableListableBeanFactory beans) {
        for (ConfigurationPropertySource source : ConfigurationPropertySources.get(environment)) {
            var binder = new Binder(source);
            if (source.getUnderlyingSource() instanceof SystemEnvironmentPropertySource) {
                Variables.checkCompat(binder.bind("treaty.compat", String.class).orElse(null));
            } else if (binder.bind("treaty.server", String[].class).isBound()) {
                throw new IllegalStateException("Treaty no longer has the property treaty.server; rename it to"
                        + " treaty.coordinator-url, and follow the upgrade steps in the changelog");
            } else if (binder.bind("treaty.compat", String.class).isBound()) {
                throw new IllegalStateException("Treaty no longer has the property treaty.compat; follow the upgrade"
                        + " steps in the changelog, and remove it");
            }
        }
    }
}

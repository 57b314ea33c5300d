package treaty.spring.internal;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.util.List;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.context.annotation.ImportBeanDefinitionRegistrar;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotationMetadata;
import org.springframework.util.ClassUtils;
import treaty.Treaty;

/** Registers the health indicator. It uses reflection, because Spring Boot 4 has moved the interface. */
public final class HealthRegistrar implements ImportBeanDefinitionRegistrar {
    private static final String BEAN = "treatyHealthIndicator";
    private static final List<String> INTERFACES = List.of("org.springframework.boot.health.contributor.HealthIndicator",
            "org.springframework.boot.actuate.health.HealthIndicator");

    private final Environment environment;
    private final BeanFactory beans;

    HealthRegistrar(Environment environment, BeanFactory beans) {
        this.environment = environment;
        this.beans = beans;
    }

    @Override
    public void registerBeanDefinitions(AnnotationMetadata metadata, BeanDefinitionRegistry registry) {
        if (environment.getProperty("management.health.treaty.enabled", Boolean.class, false)
                && !registry.containsBeanDefinition(BEAN)) {
            INTERFACES.stream().filter(name -> ClassUtils.isPresent(name, null)).findFirst().ifPresent(
                    name -> registry.registerBeanDefinition(BEAN, define(ClassUtils.resolveClassName(name, null))));
        }
    }

    private <T> RootBeanDefinition define(Class<T> type) {
        InvocationHandler indicator = (proxy, method, arguments) -> switch (method.getName()) {
            case "equals" -> proxy == arguments[0];
            case "hashCode" -> System.identityHashCode(proxy);
            case "toString" -> BEAN;
            default -> {
                Object builder = method.getReturnType().getMethod(beans.getBean(Treaty.class).isReady() ? "up" : "down")
                        .invoke(null);
                yield builder.getClass().getMethod("build").invoke(builder);
            }
        };
        return new RootBeanDefinition(type,
                () -> type.cast(Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type}, indicator)));
    }
}

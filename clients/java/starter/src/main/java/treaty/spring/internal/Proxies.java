package treaty.spring.internal;

import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.function.BiFunction;
import java.util.function.Supplier;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.util.ReflectionUtils;
import org.springframework.util.function.SingletonSupplier;

/** Intercepts the calls to a bean. */
public final class Proxies {
    private Proxies() { }

    /** The proxy has the bean's class unless that is final, so that it can be injected as before. */
    public static Object around(Object bean, MethodInterceptor advice) {
        var factory = new ProxyFactory(bean);
        factory.setProxyTargetClass(!Modifier.isFinal(bean.getClass().getModifiers()));
        factory.addAdvice(advice);
        return factory.getProxy(bean.getClass().getClassLoader());
    }

    /**
     * Intercepts {@code build(settings)} of Spring Boot's builder of request factories or connectors. If the result
     * follows redirects, `follower` replaces it, given that result and one that follows none.
     */
    public static <T> Object takeOverRedirects(Object builder, Class<T> type, BiFunction<T, Supplier<T>, T> follower) {
        var proxy = new ProxyFactory(builder);
        proxy.addAdvice((MethodInterceptor) build -> {
            Object usual = build.proceed();
            Object settings = build.getArguments().length == 1 ? build.getArguments()[0] : null;
            if (!type.isInstance(usual) || settings == null) {
                return usual;
            }
            Method redirects = settings.getClass().getMethod("redirects");
            Object dontFollow = redirects.getReturnType().getField("DONT_FOLLOW").get(null);
            if (redirects.invoke(settings) == dontFollow) {
                return usual;
            }
            Object changed = settings.getClass().getMethod("withRedirects", redirects.getReturnType())
                    .invoke(settings, dontFollow);
            return follower.apply(type.cast(usual), SingletonSupplier.of(
                    () -> type.cast(ReflectionUtils.invokeMethod(build.getMethod(), builder, changed))));
        });
        return proxy.getProxy();
    }
}

package treaty.jdbc;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.SQLException;

/** The base of the hook's JDBC wrappers. A wrapper has its own identity, and unwraps to itself where it can. */
abstract class Forwarder implements InvocationHandler {
    private final Object target;

    Forwarder(Object target) {
        this.target = target;
    }

    static <T> T proxy(Forwarder handler, Class<T> type) {
        return type.cast(Proxy.newProxyInstance(Forwarder.class.getClassLoader(),
                new Class<?>[] {type, Hook.Hooked.class}, handler));
    }

    abstract Object call(Object proxy, Method method, Object[] arguments) throws SQLException;

    @Override
    public final Object invoke(Object proxy, Method method, Object[] arguments) throws SQLException {
        return switch (method.getName()) {
            case "equals" -> proxy == arguments[0];
            case "hashCode" -> System.identityHashCode(proxy);
            case "unwrap" -> ((Class<?>) arguments[0]).isInstance(proxy) ? proxy : call(proxy, method, arguments);
            case "isWrapperFor" -> ((Class<?>) arguments[0]).isInstance(proxy) || (Boolean) forward(method, arguments);
            default -> call(proxy, method, arguments);
        };
    }

    final Object forward(Method method, Object[] arguments) throws SQLException {
        return forward(target, method, arguments);
    }

    static Object forward(Object target, Method method, Object[] arguments) throws SQLException {
        try {
            return method.invoke(target, arguments);
        } catch (InvocationTargetException e) {
            if (e.getCause() instanceof SQLException cause) {
                throw cause;
            } else if (e.getCause() instanceof Error cause) {
                throw cause;
            }
            throw (RuntimeException) e.getCause();
        } catch (IllegalAccessException e) {
            throw new IllegalStateException(e);
        }
    }
}

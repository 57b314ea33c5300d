package treaty.spring.internal;

import jakarta.persistence.EntityManager;
import jakarta.persistence.LockModeType;
import jakarta.persistence.Query;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.stream.Stream;
import org.hibernate.Session;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.query.NativeQuery;
import org.hibernate.query.SelectionQuery;
import org.springframework.aop.support.AopUtils;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;
import treaty.Computation;

/**
 * Runs an attempt with the sessions of open-in-view. Hibernate has no event for a result that a session already had,
 * so the thread's EntityManager is replaced with one that shows each result to {@link RequestEntities}.
 */
public final class RequestSessions {
    private static final Set<String> READS =
            Set.of("find", "getResultList", "getSingleResult", "getSingleResultOrNull", "list", "uniqueResult");
    private static final Set<String> STREAMS = Set.of("getResultStream", "stream");

    private RequestSessions() { }

    private record Replaced(Object key, EntityManagerHolder holder, RequestEntities entities) { }

    public static <T, E extends Throwable> T run(Computation<T, E> attempt) throws E {
        List<Replaced> replaced = new ArrayList<>();
        TransactionSynchronizationManager.getResourceMap().forEach((key, resource) -> {
            // A subclass belongs to HibernateTransactionManager, which would not accept the replacement.
            if (resource instanceof EntityManagerHolder holder && holder.getClass() == EntityManagerHolder.class
                    && holder.getEntityManager().isOpen() && holder.getEntityManager().getDelegate() instanceof Session session) {
                replaced.add(new Replaced(key, holder, new RequestEntities(session.unwrap(SessionImplementor.class))));
            }
        });
        replaced.removeIf(each -> each.entities().isEmpty());
        try {
            for (Replaced each : replaced) {
                var watched = (EntityManager) watch(each.holder().getEntityManager(), each.entities());
                bind(each.key(), new EntityManagerHolder(watched));
            }
            T result = RequestWrites.watch(replaced.stream().map(Replaced::entities).toList(), attempt);
            replaced.forEach(each -> each.entities().requireCurrent());
            return result;
        } finally {
            replaced.forEach(each -> bind(each.key(), each.holder()));
        }
    }

    private static void bind(Object key, EntityManagerHolder holder) {
        TransactionSynchronizationManager.unbindResourceIfPossible(key);
        TransactionSynchronizationManager.bindResource(key, holder);
    }

    /** The target is an EntityManager or one of its queries. */
    private static Object watch(Object target, RequestEntities entities) {
        ClassLoader loader = target.getClass().getClassLoader();
        return Proxy.newProxyInstance(loader, ClassUtils.getAllInterfacesForClass(target.getClass(), loader),
                new Watcher(target, entities));
    }

    private record Watcher(Object target, RequestEntities entities) implements InvocationHandler {
        @Override
        public Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
            String name = method.getName();
            if (name.equals("equals")) {
                return proxy == arguments[0];
            } else if (name.equals("unwrap") && target instanceof Query) { // Spring Data asks each proxy for null
                Class<?> type = (Class<?>) arguments[0];
                return type == null ? target : type.isInstance(proxy) ? proxy : ((Query) target).unwrap(type);
            }
            Object result = AopUtils.invokeJoinpointUsingReflection(target, method, arguments);
            if (READS.contains(name)) {
                entities.read(result, lockOf(arguments));
            } else if (STREAMS.contains(name) && result instanceof Stream<?> rows) {
                LockModeType lock = lockOf(null);
                return rows.peek(row -> entities.read(row, lock));
            } else if (result instanceof Query && method.getReturnType().isInterface()) {
                return result == target ? proxy : watch(result, entities);
            }
            return result;
        }

        private LockModeType lockOf(Object[] arguments) {
            if (target instanceof Query query) {
                // JPA's getLockMode() throws for a native query, and marks the transaction for a rollback.
                return query instanceof SelectionQuery<?> own && !(query instanceof NativeQuery) ? own.getLockMode() : null;
            }
            // Since JPA 3.2, the lock can be one of an array of options.
            return Stream.of(arguments).flatMap(each -> each instanceof Object[] options ? Stream.of(options) : Stream.of(each))
                    .filter(LockModeType.class::isInstance).map(LockModeType.class::cast).findFirst().orElse(null);
        }
    }
}

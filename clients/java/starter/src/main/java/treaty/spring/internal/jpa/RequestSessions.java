package treaty.spring.internal.jpa;

import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.LockModeType;
import jakarta.persistence.PersistenceException;
import jakarta.persistence.Query;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.ArrayList;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Stream;
import org.hibernate.LockMode;
import org.hibernate.Session;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.query.NativeQuery;
import org.hibernate.query.SelectionQuery;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.BeanUtils;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;
import treaty.Computation;

/**
 * Runs an attempt with the sessions of open-in-view. Hibernate has no event for a result that a session already had,
 * so the thread's EntityManager is replaced with one that shows each result to {@link RequestEntities}.
 */
public final class RequestSessions {
    private static final Set<String> READS = Set.of("find", "findMultiple", "get", "getReference", "load", "loadOptional",
            "multiLoad", "getResultList", "getSingleResult", "getSingleResultOrNull", "list", "uniqueResult", "uniqueResultOptional");
    private static final Set<String> STREAMS = Set.of("getResultStream", "stream");
    /** Each returns an object that reads. So do the calls that return a query. */
    private static final Set<String> READERS =
            Set.of("byId", "byMultipleIds", "byNaturalId", "bySimpleNaturalId", "byMultipleNaturalId", "scroll");

    private RequestSessions() { }

    private record Replaced(Object key, EntityManagerHolder holder, RequestEntities entities) { }

    /** Is called at startup, because a request's first loads precede its transaction. */
    public static void listenTo(EntityManagerFactory factory) {
        SessionFactoryImplementor own;
        try {
            own = factory.unwrap(SessionFactoryImplementor.class);
        } catch (PersistenceException otherProvider) {
            return;
        }
        RequestWrites.listenTo(own);
    }

    public static <T, E extends Throwable> T run(Computation<T, E> attempt) throws E {
        List<Replaced> replaced = new ArrayList<>();
        bound().forEach((key, session) -> replaced.add(new Replaced(key,
                (EntityManagerHolder) TransactionSynchronizationManager.getResource(key), new RequestEntities(session))));
        replaced.removeIf(each -> each.entities().isEmpty());
        try {
            replaced.forEach(each -> bind(each.key(), watchingHolder(each)));
            return RequestWrites.watch(replaced.stream().map(Replaced::entities).toList(), () -> {
                T result = attempt.call();
                replaced.forEach(each -> each.entities().requireCurrent());
                return result;
            });
        } finally {
            replaced.forEach(each -> bind(each.key(), each.holder()));
        }
    }

    /** The thread's sessions, by the keys of their holders. */
    static Map<Object, SessionImplementor> bound() {
        Map<Object, SessionImplementor> sessions = new IdentityHashMap<>();
        TransactionSynchronizationManager.getResourceMap().forEach((key, resource) -> {
            if (resource instanceof EntityManagerHolder holder && holder.getEntityManager().isOpen()
                    && holder.getEntityManager().getDelegate() instanceof Session session) {
                sessions.put(key, session.unwrap(SessionImplementor.class));
            }
        });
        return sessions;
    }

    /** HibernateTransactionManager accepts only its own kind of holder, whose package depends on Spring's version. */
    private static EntityManagerHolder watchingHolder(Replaced each) {
        Object watched = watch(each.holder().getEntityManager(), each.entities());
        var ofSession = ClassUtils.getConstructorIfAvailable(each.holder().getClass(), Session.class);
        return ofSession != null ? BeanUtils.instantiateClass(ofSession, watched) : new EntityManagerHolder((EntityManager) watched);
    }

    private static void bind(Object key, EntityManagerHolder holder) {
        TransactionSynchronizationManager.unbindResourceIfPossible(key);
        TransactionSynchronizationManager.bindResource(key, holder);
    }

    /** The target is an EntityManager, or one of its queries or other readers. */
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
            } else if (name.equals("getKeyedResultList")) { // its type is new in Hibernate 6.5
                entities.read(new BeanWrapperImpl(result).getPropertyValue("resultList"), lockOf(null));
            } else if (STREAMS.contains(name) && result instanceof Stream<?> rows) {
                LockModeType lock = lockOf(null);
                return rows.peek(row -> entities.read(row, lock));
            } else if (result instanceof Session && (name.equals("getDelegate") || name.equals("unwrap") && arguments[0] == Session.class)) {
                return proxy instanceof Session ? proxy : watch(result, entities);
            } else if (method.getReturnType().isInterface() && !(target instanceof EntityManager) && result == target) {
                return proxy;
            } else if (method.getReturnType().isInterface()
                    && (result instanceof Query || result instanceof SelectionQuery || READERS.contains(name))) {
                return watch(result, entities);
            }
            return result;
        }

        private LockModeType lockOf(Object[] arguments) {
            if (target instanceof SelectionQuery<?> query) {
                // JPA's getLockMode() throws for a native query, and marks the transaction for a rollback.
                return query instanceof NativeQuery ? null : query.getLockMode();
            }
            // Since JPA 3.2, the lock can be one of an array of options.
            return Stream.ofNullable(arguments).flatMap(Stream::of)
                    .flatMap(each -> each instanceof Object[] options ? Stream.of(options) : Stream.of(each))
                    .map(each -> each instanceof LockMode own ? own.toJpaLockMode() : each)
                    .filter(LockModeType.class::isInstance).map(LockModeType.class::cast).findFirst().orElse(null);
        }
    }
}

package treaty.spring.internal.jpa;

import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Collection;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import org.hibernate.CacheMode;
import org.hibernate.Hibernate;
import org.hibernate.Session;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.proxy.HibernateProxy;
import org.hibernate.proxy.LazyInitializer;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;
import treaty.Framework;
import treaty.Treaty;

/**
 * The objects that open-in-view manages when a block begins. A rollback detaches them, but the controller cannot tell
 * that a retry has happened, and goes on using them. So a retry attaches the same objects again, which JPA has no call
 * for. They get their old values, never the current ones: the controller has based its checks and totals on those, and
 * Hibernate needs them to notice a rival, such as a second checkout of one cart.
 */
public final class HibernateSnapshot {
    /** Both are null in Hibernate 6.3, which Spring Boot 3.2.0 has. */
    private static final Method HOLDERS = ClassUtils.getMethodIfAvailable(PersistenceContext.class, "getEntityHoldersByKey");
    private static final Method HELD_PROXY = HOLDERS == null ? null : ClassUtils.getMethod(ClassUtils.resolveClassName(
            "org.hibernate.engine.spi.EntityHolder", PersistenceContext.class.getClassLoader()), "getProxy");

    private final SessionImplementor session;
    private final List<EntitySnapshot> entities = new ArrayList<>();
    private final List<ProxySnapshot> proxies = new ArrayList<>();
    private final List<CollectionSnapshot> collections = new ArrayList<>();
    private final UnmanagedSnapshot unmanaged;

    private HibernateSnapshot(SessionImplementor session, List<Object> arguments) {
        this.session = session;
        unmanaged = new UnmanagedSnapshot(session, arguments);
        PersistenceContext context = session.getPersistenceContext();
        for (Map.Entry<Object, EntityEntry> each : context.reentrantSafeEntityEntries()) {
            entities.add(new EntitySnapshot(session, each.getKey(), each.getValue(), unmanaged));
        }
        for (Object each : proxiesOf(context)) {
            if (each instanceof HibernateProxy proxy) {
                proxies.add(new ProxySnapshot(proxy, Hibernate.isInitialized(proxy)));
            }
        }
        context.forEachCollectionEntry((collection, entry) -> {
            if (entry.getLoadedPersister() != null) {
                collections.add(new CollectionSnapshot(session, collection, entry, unmanaged));
            }
        }, false);
        unmanaged.complete();
    }

    private static Collection<?> proxiesOf(PersistenceContext context) {
        var byKey = (Map<?, ?>) (HOLDERS == null ? new DirectFieldAccessor(context).getPropertyValue("proxiesByKey")
                : ReflectionUtils.invokeMethod(HOLDERS, context));
        return byKey == null ? List.of() : HOLDERS == null ? byKey.values()
                : byKey.values().stream().map(holder -> ReflectionUtils.invokeMethod(HELD_PROXY, holder)).toList();
    }

    /** Takes a snapshot of each session that is bound to the thread. */
    public static Framework.Snapshot take(List<Object> arguments) {
        List<HibernateSnapshot> snapshots = new ArrayList<>();
        for (Object resource : TransactionSynchronizationManager.getResourceMap().values()) {
            if (resource instanceof EntityManagerHolder holder && holder.getEntityManager().isOpen()
                    && holder.getEntityManager().getDelegate() instanceof Session session) {
                snapshots.add(new HibernateSnapshot(session.unwrap(SessionImplementor.class), arguments));
            }
        }
        return new Framework.Snapshot() {
            @Override
            public void restore() {
                snapshots.forEach(HibernateSnapshot::restore);
            }

            @Override
            public void requireNoLostUpdate() {
                snapshots.forEach(each -> each.entities.forEach(EntitySnapshot::requireNoLostUpdate));
            }
        };
    }

    static IllegalStateException cannotRetry(String action) {
        return new IllegalStateException(Treaty.xid() + " cannot retry after a lock conflict, because the request " + action
                + " before the transaction; pass ids to the transaction, and load and change its entities there");
    }

    private void restore() {
        session.clear(); // an afterRollback callback may have loaded entities
        compareWithDatabase();
        session.clear();
        entities.forEach(EntitySnapshot::restore);
        proxies.forEach(proxy -> proxy.restore(session));
        collections.forEach(CollectionSnapshot::restore);
        unmanaged.restore();
        collections.forEach(CollectionSnapshot::refill);
    }

    @SuppressWarnings("removal") // Hibernate 6, in Spring Boot 3, has no findMultiple()
    private void compareWithDatabase() {
        Map<Object, List<CollectionSnapshot>> owned = new IdentityHashMap<>();
        collections.forEach(each -> owned.computeIfAbsent(each.owner(), owner -> new ArrayList<>()).add(each));
        entities.stream().collect(Collectors.groupingBy(EntitySnapshot::entityName)).forEach((name, group) -> {
            List<Object> copies = session.byMultipleIds(name).with(CacheMode.IGNORE)
                    .multiLoad(group.stream().map(EntitySnapshot::id).toList());
            for (int i = 0; i < group.size(); i++) {
                EntitySnapshot each = group.get(i);
                each.compareWith(Hibernate.unproxy(copies.get(i)), owned.getOrDefault(each.entity(), List.of()));
            }
        });
    }

    private record ProxySnapshot(HibernateProxy proxy, boolean wasLoaded) {
        void restore(SessionImplementor session) {
            LazyInitializer initializer = proxy.getHibernateLazyInitializer();
            if (!wasLoaded) { // a failed attempt may have loaded and changed its target
                initializer.setImplementation(null);
                new DirectFieldAccessor(initializer).setPropertyValue("initialized", false);
            }
            session.getPersistenceContext().reassociateProxy(proxy, initializer.getInternalIdentifier());
        }
    }
}

package treaty.spring.internal;

import java.util.ArrayList;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import org.hibernate.CacheMode;
import org.hibernate.Hibernate;
import org.hibernate.Session;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.EntityHolder;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.proxy.HibernateProxy;
import org.hibernate.proxy.LazyInitializer;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ReflectionUtils;
import treaty.Framework;
import treaty.Treaty;

/**
 * The objects that open-in-view manages when a block begins. A rollback detaches them, but the controller cannot tell
 * that a retry has happened, and goes on using them. So a retry attaches the same objects again, with their rows'
 * current values. JPA has no call for that: merge() makes a copy, and refresh() refuses a detached entity.
 */
public final class HibernateSnapshot {
    private final SessionImplementor session;
    private final List<EntitySnapshot> entities = new ArrayList<>();
    private final List<ProxySnapshot> proxies = new ArrayList<>();
    private final List<CollectionSnapshot> collections = new ArrayList<>();

    private HibernateSnapshot(SessionImplementor session) {
        this.session = session;
        PersistenceContext context = session.getPersistenceContext();
        for (Map.Entry<Object, EntityEntry> each : context.reentrantSafeEntityEntries()) {
            entities.add(new EntitySnapshot(session, each.getKey(), each.getValue()));
        }
        if (context.getEntityHoldersByKey() != null) {
            for (EntityHolder holder : context.getEntityHoldersByKey().values()) {
                if (holder.getProxy() instanceof HibernateProxy proxy) {
                    proxies.add(new ProxySnapshot(proxy, Hibernate.isInitialized(proxy)));
                }
            }
        }
        context.forEachCollectionEntry((collection, entry) -> {
            if (entry.getLoadedPersister() != null) {
                collections.add(new CollectionSnapshot(collection, collection.getOwner(), entry.getLoadedPersister(),
                        entry.getLoadedKey(), collection.wasInitialized(), collection.isDirty()));
            }
        }, false);
    }

    /** Takes a snapshot of each session that is bound to the thread. It runs no SQL. */
    public static Framework.Snapshot take() {
        List<HibernateSnapshot> snapshots = new ArrayList<>();
        for (Object resource : TransactionSynchronizationManager.getResourceMap().values()) {
            if (resource instanceof EntityManagerHolder holder && holder.getEntityManager().isOpen()
                    && holder.getEntityManager().getDelegate() instanceof Session session) {
                snapshots.add(new HibernateSnapshot(session.unwrap(SessionImplementor.class)));
            }
        }
        return () -> snapshots.forEach(HibernateSnapshot::restore);
    }

    static IllegalStateException cannotRetry(String reason) {
        return new IllegalStateException(Treaty.xid() + " cannot retry after a lock conflict, because " + reason
                + "; pass ids to the global transaction, and load and change its entities there");
    }

    static IllegalStateException changedCollection(String role) {
        return cannotRetry("the request changed the collection " + role + " before the transaction");
    }

    private void restore() {
        Map<Object, Object> copies = loadCopies();
        // All objects are attached before any gets its values, because those refer to each other.
        entities.forEach(EntitySnapshot::attach);
        proxies.forEach(proxy -> proxy.attach(session));
        collections.forEach(collection -> collection.attach(session));
        entities.forEach(each -> each.restore(copies.get(each.entity())));
        for (CollectionSnapshot each : collections) {
            if (each.wasLoaded() && copies.get(each.owner()) != null) {
                each.collection().forceInitialization();
            }
        }
    }

    /** Maps each entity to a detached copy of its current row, or to null if the row has gone. */
    private Map<Object, Object> loadCopies() {
        Map<Object, Object> copies = new IdentityHashMap<>();
        session.clear(); // an afterRollback callback may have loaded entities
        entities.stream().collect(Collectors.groupingBy(EntitySnapshot::entityName)).forEach((name, group) -> {
            List<Object> found = session.byMultipleIds(name).with(CacheMode.IGNORE)
                    .multiLoad(group.stream().map(EntitySnapshot::id).toList());
            for (int i = 0; i < group.size(); i++) {
                copies.put(group.get(i).entity(), Hibernate.unproxy(found.get(i)));
            }
        });
        session.clear();
        return copies;
    }

    private record ProxySnapshot(HibernateProxy proxy, boolean wasLoaded) {
        void attach(SessionImplementor session) {
            LazyInitializer initializer = proxy.getHibernateLazyInitializer();
            if (!wasLoaded) { // a failed attempt may have loaded and changed its target
                initializer.setImplementation(null);
                new DirectFieldAccessor(initializer).setPropertyValue("initialized", false);
            }
            session.getPersistenceContext().reassociateProxy(proxy, initializer.getInternalIdentifier());
        }
    }

    private record CollectionSnapshot(PersistentCollection<?> collection, Object owner, CollectionPersister mapping,
            Object key, boolean wasLoaded, boolean wasChanged) {
        /** Makes the same object lazy again, because the controller or its view may hold it. */
        void attach(SessionImplementor session) {
            if (wasChanged) {
                throw changedCollection(mapping.getRole());
            }
            if (mapping.isArray()) { // it cannot be lazy, so its owner gets a new one
                return;
            }
            Object unloaded = mapping.getCollectionSemantics().instantiateWrapper(key, mapping, session);
            ReflectionUtils.shallowCopyFieldState(unloaded, collection);
            collection.setOwner(owner);
            session.getPersistenceContext().addUninitializedCollection(mapping, collection, key);
        }
    }
}

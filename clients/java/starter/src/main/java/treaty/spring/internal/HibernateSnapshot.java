package treaty.spring.internal;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.hibernate.Session;
import org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.EntityKey;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.type.Type;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import treaty.Framework;
import treaty.Treaty;

/**
 * The entities that open-in-view manages when a block begins. Hibernate saves their changes only in the first attempt,
 * because a rollback detaches them, and JPA cannot attach an object again.
 */
public final class HibernateSnapshot implements Framework.Snapshot {
    private static final Object UNFETCHED = LazyPropertyInitializer.UNFETCHED_PROPERTY;

    private final List<Loaded> entities = new ArrayList<>();

    public HibernateSnapshot() {
        for (Object resource : TransactionSynchronizationManager.getResourceMap().values()) {
            if (resource instanceof EntityManagerHolder holder && holder.getEntityManager().isOpen()
                    && holder.getEntityManager().getDelegate() instanceof Session session) {
                add(session.unwrap(SessionImplementor.class));
            }
        }
    }

    private void add(SessionImplementor session) {
        for (Map.Entry<Object, EntityEntry> each : session.getPersistenceContext().reentrantSafeEntityEntries()) {
            if (each.getValue().getLoadedState() != null) { // a read-only entity has none
                entities.add(new Loaded(session, each.getKey(), each.getValue()));
            }
        }
    }

    @Override
    public void restore() {
        entities.forEach(Loaded::restore);
    }

    @Override
    public void requireSaved() {
        entities.forEach(Loaded::requireSaved);
    }

    private static final class Loaded {
        private final SessionImplementor session;
        private final Object entity;
        private final EntityPersister mapping;
        private final EntityKey key;
        private final Object[] stored;
        private final Object[] initial;

        Loaded(SessionImplementor session, Object entity, EntityEntry entry) {
            this.session = session;
            this.entity = entity;
            mapping = entry.getPersister();
            key = entry.getEntityKey();
            stored = entry.getLoadedState().clone();
            initial = mapping.getValues(entity);
            for (int i = 0; i < initial.length; i++) {
                if (isTracked(i)) {
                    // A converted value without equals() differs from its own copy, so its changes cannot be seen.
                    Object copy = copyOfInitial(i);
                    initial[i] = mapping.getPropertyTypes()[i].isSame(initial[i], copy) ? copy : UNFETCHED;
                }
            }
        }

        private boolean isTracked(int i) {
            return stored[i] != UNFETCHED && initial[i] != UNFETCHED;
        }

        private Object copyOfInitial(int i) {
            return mapping.getPropertyTypes()[i].deepCopy(initial[i], session.getFactory());
        }

        /** Takes the failed attempt's changes back, so that the next one's are visible, and a merge applies them once. */
        void restore() {
            for (int i = 0; i < initial.length; i++) {
                if (isTracked(i) && !mapping.getPropertyTypes()[i].isSame(initial[i], mapping.getValue(entity, i))) {
                    mapping.setValue(entity, i, copyOfInitial(i));
                }
                if (initial[i] instanceof PersistentCollection<?> collection) {
                    collection.clearDirty();
                }
            }
        }

        void requireSaved() {
            for (int i = 0; i < initial.length; i++) {
                if (isTracked(i) && !isSaved(i)) {
                    throw new IllegalStateException(Treaty.xid() + " would lose the change of " + mapping.getEntityName()
                            + "." + mapping.getPropertyNames()[i] + ", because a retry has detached that entity; pass its"
                            + " id to the global transaction, and load it there");
                }
            }
        }

        private boolean isSaved(int i) {
            Type type = mapping.getPropertyTypes()[i];
            Object value = mapping.getValue(entity, i);
            if (value instanceof PersistentCollection<?> collection && collection.isDirty()) {
                return false;
            }
            Object merged = session.getPersistenceContext().getEntity(key);
            return type.isSame(stored[i], value)
                    || merged != null && type.isEqual(mapping.getValue(merged, i), value, session.getFactory());
        }
    }
}

package treaty.spring.internal.jpa;

import jakarta.persistence.LockModeType;
import jakarta.persistence.OptimisticLockException;
import jakarta.persistence.Tuple;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.Collection;
import java.util.Collections;
import java.util.Deque;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.stream.IntStream;
import org.hibernate.CacheMode;
import org.hibernate.Hibernate;
import org.hibernate.Session;
import org.hibernate.annotations.DynamicUpdate;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.CollectionEntry;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.type.ComponentType;
import org.hibernate.type.Type;
import org.springframework.orm.ObjectOptimisticLockingFailureException;
import treaty.Treaty;

/**
 * The entities that open-in-view manages when an attempt starts. Hibernate answers the attempt's queries with them,
 * whatever their rows hold by then, and they may have values that a rival has rolled back. So each one that a result
 * leads to is compared with its row, and is refreshed if it differs.
 *
 * <p>An entity that equals its row is not touched, because a refresh replaces its collections. Neither is one that the
 * attempt only gets from the controller: see {@link HibernateSnapshot}. But each is compared before the attempt writes it.
 */
final class RequestEntities {
    private final SessionImplementor session;
    private final Set<Object> unread = identitySet();
    /** A row can change between a plain read and a locking one, so the first of each kind compares. */
    private final Set<Object> unlocked = identitySet();
    /** By owner, the collections that were loaded when the attempt started. */
    private final Map<Object, List<PersistentCollection<?>>> collections = new IdentityHashMap<>();
    /** The proxies and collections that results have led to, and that were not loaded then. */
    private final Set<Object> lazy = identitySet();
    /** The new versions of refreshed entities. The request holds an optimistic lock on the old ones. */
    private final Map<Object, Object> versions = new IdentityHashMap<>();
    /** The entries outlive a clear() of the session, after which the attempt may merge their entities. */
    private final Map<Object, EntityEntry> entries = new IdentityHashMap<>();
    /** By entity, the properties that the attempt has written. The database may have stored other values for them. */
    private final Map<Object, BitSet> written = new IdentityHashMap<>();

    RequestEntities(SessionImplementor session) {
        this.session = session;
        PersistenceContext context = session.getPersistenceContext();
        for (Map.Entry<Object, EntityEntry> each : context.reentrantSafeEntityEntries()) {
            if (each.getValue().isExistsInDatabase()) {
                unread.add(each.getKey());
                entries.put(each.getKey(), each.getValue());
            }
        }
        unlocked.addAll(unread);
        context.forEachCollectionEntry((collection, entry) -> {
            if (collection.wasInitialized()) {
                collections.computeIfAbsent(collection.getOwner(), owner -> new ArrayList<>()).add(collection);
            }
        }, false);
    }

    boolean isEmpty() {
        return unlocked.isEmpty();
    }

    Map<Object, EntityEntry> entries() {
        return entries;
    }

    SessionFactoryImplementor factory() {
        return session.getFactory();
    }

    /** Brings the result of a query or of find() up to date. The lock is the one that it has taken, or null. */
    void read(Object result, LockModeType lock) {
        boolean isLocking = lock == LockModeType.PESSIMISTIC_READ || lock == LockModeType.PESSIMISTIC_WRITE
                || lock == LockModeType.PESSIMISTIC_FORCE_INCREMENT;
        List<Object> values = new ArrayList<>();
        flatten(result, values);
        for (Object value : values) {
            Object entity = Hibernate.isInitialized(value) ? Hibernate.unproxy(value) : null;
            if (isLocking && unlocked.remove(entity)) {
                unread.remove(entity);
                // At REPEATABLE READ, only a locking read returns the current row.
                refreshIfStale(entity, lock == LockModeType.PESSIMISTIC_READ ? lock : LockModeType.PESSIMISTIC_WRITE);
            }
        }
        follow(values, false);
    }

    /** Is beforeWrite() for the request's own session. */
    void beforeFlush(Object entity, Object[] values) {
        if (session.getPersistenceContext().getEntry(entity) != null) {
            beforeWrite(session, entity, values);
        }
    }

    /**
     * Throws if a write would rest on a value that the row no longer has. The values are those of an UPDATE, or null for a
     * DELETE or a merge. The exception is JPA's, because Spring translates no other one that a commit's flush throws.
     */
    void beforeWrite(SessionImplementor writer, Object entity, Object[] values) {
        if (!unlocked.contains(entity) || entries.get(entity).getPersister().isVersioned()) { // Hibernate checks a version
            return;
        }
        EntityEntry managed = session.getPersistenceContext().getEntry(entity);
        EntityEntry entry = managed != null ? managed : entries.get(entity);
        EntityPersister mapping = entry.getPersister();
        Object[] known = loadedState(entity, entry);
        Type[] types = mapping.getPropertyTypes();
        boolean isWholeRow = values == null || !mapping.getMappedClass().isAnnotationPresent(DynamicUpdate.class);
        BitSet own = written.computeIfAbsent(entity, each -> new BitSet());
        int[] columns = updatableColumns(mapping, entity)
                .filter(i -> !own.get(i) && (isWholeRow || types[i].isDirty(known[i], values[i], writer))).toArray();
        if (columns.length == 0) {
            return;
        }
        String why = compareForWrite(writer, entity, entry, known, columns);
        if (why != null) {
            throw new OptimisticLockException(explain(entity, why));
        }
        IntStream.of(columns).forEach(own::set);
    }

    /** Says how the row differs from the known values of those columns, or returns null. */
    static String compareForWrite(SessionImplementor writer, Object entity, EntityEntry entry, Object[] known, int[] columns) {
        EntityPersister mapping = entry.getPersister();
        // The lock waits for an undecided rival, and keeps the row as it is until the write.
        LockModeType lock = writer.isTransactionInProgress() ? LockModeType.PESSIMISTIC_WRITE : LockModeType.NONE;
        try (Session reader = openReader(writer, lock)) {
            Object copy = Hibernate.unproxy(reader.find(mapping.getMappedClass(), entry.getId(), lock));
            if (copy == null) {
                return "its row has been deleted or rolled back";
            }
            for (int i : columns) {
                if (EntitySnapshot.isStale(writer.getFactory(), mapping.getPropertyTypes()[i], known[i], mapping.getValue(copy, i))) {
                    return "the transaction would write it with the old " + entity.getClass().getSimpleName() + "."
                            + mapping.getPropertyNames()[i] + " (a rival has changed that or rolled back, or the database has"
                            + " stored another value than this request saved)";
                }
            }
            return null;
        }
    }

    static IntStream updatableColumns(EntityPersister mapping, Object entity) {
        return IntStream.of(EntitySnapshot.fieldsOf(mapping, entity)).filter(i -> mapping.getPropertyUpdateability()[i]
                && !mapping.getPropertyLaziness()[i] && !mapping.getPropertyTypes()[i].isCollectionType());
    }

    /** Is called when the attempt's code has returned. Throws if it has used an old value, or broken an optimistic lock. */
    void requireCurrent() {
        follow(lazy.stream().filter(Hibernate::isInitialized).toList(), true);
        versions.forEach((entity, version) -> {
            EntityPersister mapping = session.getEntityPersister(null, entity);
            boolean isDeleted = !session.contains(entity)
                    && session.find(mapping.getMappedClass(), mapping.getIdentifier(entity, session)) == null;
            if (isDeleted || !version.equals(mapping.getVersion(entity))) {
                throw refusal(entity, "its @Version has changed since the request loaded it, and the transaction changes it");
            }
        });
    }

    /** Visits all that the values refer to, without loading anything. If it is too late to refresh, it throws. */
    private void follow(List<Object> values, boolean isTooLate) {
        Set<Object> seen = identitySet();
        Deque<Object> queue = new ArrayDeque<>(values);
        while (!unread.isEmpty() && !queue.isEmpty()) {
            Object value = queue.remove();
            if (!seen.add(value)) {
                continue;
            } else if (!Hibernate.isInitialized(value)) {
                lazy.add(value);
                continue;
            } else if (value instanceof Collection || value instanceof Map) {
                flatten(value instanceof Map<?, ?> map ? map.values() : value, queue);
                continue;
            }
            Object entity = Hibernate.unproxy(value);
            EntityEntry entry = session.getPersistenceContext().getEntry(entity);
            if (entry == null) {
                continue;
            }
            boolean isFirstRead = unread.remove(entity);
            if (isFirstRead && !isTooLate) {
                refreshIfStale(entity, LockModeType.NONE);
            } else if (isFirstRead && isStale(entity, entry, LockModeType.NONE)) {
                throw refusal(entity, "the transaction has got its old values through a lazy association");
            }
            addAssociations(entry.getPersister().getPropertyTypes(), entry.getPersister().getValues(entity), queue);
        }
    }

    private void addAssociations(Type[] types, Object[] values, Collection<Object> found) {
        for (int i = 0; i < types.length; i++) {
            if (values[i] != null && types[i] instanceof ComponentType parts) {
                addAssociations(parts.getSubtypes(), parts.getPropertyValues(values[i]), found);
            } else if (values[i] != null && types[i].isAssociationType()) {
                found.add(values[i]);
            }
        }
    }

    /** A result may be a list of rows, and a row may have several columns. */
    private static void flatten(Object result, Collection<Object> values) {
        if (result instanceof Tuple tuple) {
            flatten(tuple.toArray(), values);
        } else if (result instanceof Optional<?> row) {
            flatten(row.orElse(null), values);
        } else if (result instanceof Object[] columns) {
            for (Object column : columns) {
                flatten(column, values);
            }
        } else if (result instanceof Collection<?> rows) {
            rows.forEach(row -> flatten(row, values));
        } else if (result != null) {
            values.add(result);
        }
    }

    private void refreshIfStale(Object entity, LockModeType lock) {
        EntityEntry entry = session.getPersistenceContext().getEntry(entity);
        if (entry == null || entry.getStatus().isDeletedOrGone() || !isStale(entity, entry, lock)) {
            return;
        }
        // A refresh cascades, so it would also drop the unsaved changes of other entities.
        if (hasUnsavedChange(entity, entry) || !session.isTransactionInProgress() && session.isDirty()) {
            throw refusal(entity, "a refresh would drop an unsaved change");
        } else if (session.isTransactionInProgress() && session.isDirty()) {
            session.flush();
        }
        Object version = entry.getVersion();
        if (lock == LockModeType.NONE) {
            session.refresh(entity);
        } else {
            session.refresh(entity, lock);
        }
        entries.put(entity, session.getPersistenceContext().getEntry(entity));
        Object current = entries.get(entity).getVersion();
        if (version != null && !version.equals(current)) {
            versions.put(entity, current);
        }
    }

    private boolean hasUnsavedChange(Object entity, EntityEntry entry) {
        EntityPersister mapping = entry.getPersister();
        Object[] values = mapping.getValues(entity);
        for (int i = 0; i < values.length; i++) {
            if (values[i] instanceof PersistentCollection<?> collection && collection.isDirty()) {
                return true;
            }
        }
        return entry.getLoadedState() != null && mapping.findDirty(values, entry.getLoadedState(), entity, session) != null;
    }

    private static Object[] loadedState(Object entity, EntityEntry entry) {
        return entry.getLoadedState() != null ? entry.getLoadedState() : entry.getPersister().getValues(entity);
    }

    /** Opens a second session on the same connection, which leaves the request's own objects alone. */
    private static Session openReader(SessionImplementor owner, LockModeType lock) {
        Session reader = owner.sessionWithOptions().connection().openSession();
        reader.setCacheMode(CacheMode.IGNORE);
        reader.setDefaultReadOnly(lock == LockModeType.NONE);
        return reader;
    }

    private boolean isStale(Object entity, EntityEntry entry, LockModeType lock) {
        EntityPersister mapping = entry.getPersister();
        Object[] known = loadedState(entity, entry);
        try (Session reader = openReader(session, lock)) {
            Object copy = Hibernate.unproxy(reader.find(mapping.getMappedClass(), entry.getId(), lock));
            if (copy == null) {
                throw refusal(entity, "its row has been deleted or rolled back");
            }
            Object[] current = mapping.getValues(copy);
            Type[] types = mapping.getPropertyTypes();
            return IntStream.of(EntitySnapshot.fieldsOf(mapping, entity)).anyMatch(i -> !mapping.getPropertyLaziness()[i]
                            && EntitySnapshot.isStale(session.getFactory(), types[i], known[i], current[i]))
                    || collections.getOrDefault(entity, List.of()).stream().anyMatch(each -> hasOtherMembers(each, reader));
        }
    }

    private boolean hasOtherMembers(PersistentCollection<?> collection, Session reader) {
        CollectionEntry entry = session.getPersistenceContext().getCollectionEntry(collection);
        return entry != null && entry.getLoadedPersister() != null && !collection.isDirty()
                && !new CollectionSnapshot(session, collection, entry, new UnmanagedSnapshot(session, List.of()))
                        .isCurrent(reader.unwrap(SessionImplementor.class));
    }

    private RuntimeException refusal(Object entity, String why) {
        return new ObjectOptimisticLockingFailureException(entity.getClass(), entries.get(entity).getId(),
                explain(entity, why), null);
    }

    private String explain(Object entity, String why) {
        return Treaty.xid() + " cannot use the " + entity.getClass().getSimpleName() + " " + entries.get(entity).getId()
                + " that its request loaded earlier: it differs from its row, and " + why + ". Load it by its id at the start"
                + " of the transaction, and change it only there; or set spring.jpa.open-in-view=false";
    }

    private static Set<Object> identitySet() {
        return Collections.newSetFromMap(new IdentityHashMap<>());
    }
}

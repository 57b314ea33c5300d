package treaty.spring.internal;

import java.util.Collection;
import java.util.Map;
import java.util.stream.IntStream;
import org.hibernate.LockMode;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.EntityKey;
import org.hibernate.engine.spi.ManagedEntity;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.Status;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.property.access.internal.PropertyAccessStrategyBackRefImpl;
import org.hibernate.proxy.HibernateProxy;
import org.hibernate.type.CollectionType;
import org.hibernate.type.CompositeType;
import org.hibernate.type.Type;
import org.springframework.util.ReflectionUtils;

/** One entity of a {@link HibernateSnapshot}. Each array has an element for each mapped property. */
final class EntitySnapshot {
    private final SessionImplementor session;
    private final Object entity;
    private final EntityPersister mapping;
    private final EntityKey key;
    private final boolean readOnly;
    private final Type[] types;
    /** The indexes of the properties that are the entity's fields. Hibernate adds synthetic ones. */
    private final int[] fields;
    /** The objects in the fields when the block began. */
    private final Object[] originals;
    /** Their values at that time. */
    private final Object[] initial;
    /** The row as the request had read it. It differs from initial where the request has an unsaved change. */
    private final Object[] stored;

    EntitySnapshot(SessionImplementor session, Object entity, EntityEntry entry) {
        this.session = session;
        this.entity = entity;
        mapping = entry.getPersister();
        key = entry.getEntityKey();
        readOnly = entry.getStatus() == Status.READ_ONLY;
        types = mapping.getPropertyTypes();
        originals = mapping.getValues(entity);
        fields = IntStream.range(0, isEnhanced() ? 0 : types.length)
                .filter(i -> originals[i] != entity || types[i].isAssociationType())
                .filter(i -> originals[i] != PropertyAccessStrategyBackRefImpl.UNKNOWN).toArray();
        initial = deepCopy(originals);
        stored = entry.getLoadedState() == null ? initial : entry.getLoadedState().clone();
    }

    Object entity() {
        return entity;
    }

    String entityName() {
        return mapping.getEntityName();
    }

    Object id() {
        return key.getIdentifier();
    }

    /** Such an entity keeps its own record of its loaded and changed fields. */
    private boolean isEnhanced() {
        return entity instanceof ManagedEntity;
    }

    void attach() {
        if (isEnhanced()) {
            throw HibernateSnapshot.cannotRetry("the request loaded " + entityName()
                    + " before the transaction, and that class has bytecode enhancement");
        }
        attach(stored);
    }

    private void attach(Object[] row) {
        session.getPersistenceContext().addEntity(entity, readOnly ? Status.READ_ONLY : Status.MANAGED,
                readOnly ? null : deepCopy(row), key, mapping.isVersioned() ? row[versionIndex()] : null,
                LockMode.NONE, true, mapping, false);
    }

    /**
     * Gives the entity the values of the copy, and on top of them the request's unsaved changes. If the row has gone or
     * the optimistic lock is lost, the entity gets its old values, so that Hibernate refuses an update as it always does.
     */
    void restore(Object copy) {
        Object[] row = stored;
        if (copy != null) {
            Object[] current = stored.clone();
            for (int i : fields) {
                current[i] = resolve(types[i], mapping.getValue(copy, i));
            }
            if (!mapping.isVersioned() || keepsOptimisticLock(current)) {
                row = current;
                attach(row);
            }
        }
        for (int i : fields) {
            boolean isUnsaved = !types[i].isSame(stored[i], initial[i]);
            if (isUnsaved && types[i] instanceof CollectionType type) {
                throw HibernateSnapshot.changedCollection(type.getRole());
            }
            mapping.setValue(entity, i, reuse(i, types[i].deepCopy(isUnsaved ? initial[i] : row[i], session.getFactory())));
        }
    }

    /** The rollback of a failed attempt's own update increments the version too, but leaves the other values. */
    private boolean keepsOptimisticLock(Object[] current) {
        int version = versionIndex();
        boolean wasUpdated = !isStored(version, mapping.getVersion(entity));
        return isStored(version, current[version])
                || wasUpdated && IntStream.of(fields).allMatch(i -> i == version || isStored(i, current[i]));
    }

    private int versionIndex() {
        return mapping.getVersionMapping().getVersionAttribute().getStateArrayPosition();
    }

    private boolean isStored(int i, Object value) {
        return types[i].isEqual(stored[i], value, session.getFactory());
    }

    /** Replaces the detached objects in a value of the copy with the session's own. */
    private Object resolve(Type type, Object value) {
        if (value == null) {
            return null;
        } else if (type instanceof CollectionType collection) {
            return collection.getCollection(collection.getKeyOfOwner(entity, session), session, entity, null);
        } else if (type.isAssociationType()) {
            return value instanceof HibernateProxy ? session.getReference(value)
                    : session.find(value.getClass(), session.getEntityPersister(null, value).getIdentifier(value, session));
        } else if (type instanceof CompositeType embeddable) {
            Object[] parts = embeddable.getPropertyValues(value);
            for (int i = 0; i < embeddable.getSubtypes().length; i++) {
                parts[i] = resolve(embeddable.getSubtypes()[i], parts[i]);
            }
            return embeddable.replacePropertyValues(value, parts, session);
        }
        return value;
    }

    /**
     * Prefers the field's original object, such as an embeddable or a JSON map, because the block may hold it. That
     * object is overwritten only if an attempt has changed it; otherwise it may be immutable or shared.
     */
    private Object reuse(int i, Object value) {
        boolean hasEquals = types[i].isSame(initial[i], types[i].deepCopy(initial[i], session.getFactory()));
        if (value != null && hasEquals && !types[i].isSame(originals[i], initial[i])) {
            overwrite(originals[i], value);
        }
        return types[i].isSame(originals[i], value) ? originals[i] : value;
    }

    @SuppressWarnings("unchecked") // both objects are values of one property
    private static void overwrite(Object target, Object source) {
        if (target instanceof Map<?, ?> map) {
            map.clear();
            ((Map<Object, Object>) map).putAll((Map<?, ?>) source);
        } else if (target instanceof Collection<?> collection) {
            collection.clear();
            ((Collection<Object>) collection).addAll((Collection<?>) source);
        } else if (target.getClass() == source.getClass() && !target.getClass().getModule().isNamed()) {
            ReflectionUtils.shallowCopyFieldState(source, target);
        }
    }

    private Object[] deepCopy(Object[] values) {
        Object[] copy = values.clone();
        for (int i : fields) {
            copy[i] = types[i].deepCopy(values[i], session.getFactory());
        }
        return copy;
    }
}

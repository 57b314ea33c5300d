package treaty.spring.internal.jpa;

import java.math.BigDecimal;
import java.math.RoundingMode;
import java.time.Duration;
import java.time.temporal.ChronoField;
import java.time.temporal.ChronoUnit;
import java.time.temporal.Temporal;
import java.util.List;
import java.util.stream.IntStream;
import org.hibernate.LockMode;
import org.hibernate.annotations.DynamicUpdate;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.EntityKey;
import org.hibernate.engine.spi.ManagedEntity;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.Status;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.property.access.internal.PropertyAccessStrategyBackRefImpl;
import org.hibernate.type.ComponentType;
import org.hibernate.type.Type;
import org.springframework.orm.ObjectOptimisticLockingFailureException;
import treaty.Treaty;

/** One entity of a {@link HibernateSnapshot}. Its arrays are indexed by Hibernate's property numbers. */
final class EntitySnapshot {
    private final SessionImplementor session;
    private final Object entity;
    private final EntityPersister mapping;
    private final EntityKey key;
    private final boolean readOnly;
    private final Type[] types;
    private final int[] fields;
    private final ValueSnapshot[] initial;
    /** The row as the request knew it. It differs from initial where the request has an unsaved change. */
    private final Object[] stored;
    /** The row at the start of this retry, or null if it has gone. */
    private Object[] current;
    private Object version;
    private EntityEntry attached;

    EntitySnapshot(SessionImplementor session, Object entity, EntityEntry entry, UnmanagedSnapshot unmanaged) {
        this.session = session;
        this.entity = entity;
        mapping = entry.getPersister();
        key = entry.getEntityKey();
        version = entry.getVersion();
        readOnly = entry.getStatus() == Status.READ_ONLY;
        types = mapping.getPropertyTypes();
        Object[] values = mapping.getValues(entity);
        fields = isEnhanced() ? new int[0] : fieldsOf(mapping, entity);
        initial = new ValueSnapshot[types.length];
        for (int i : fields) {
            initial[i] = unmanaged.add(types[i], values[i]);
        }
        stored = entry.getLoadedState() == null ? values : entry.getLoadedState().clone();
    }

    /** Returns the numbers of the properties that are the entity's fields. Hibernate adds synthetic ones. */
    static int[] fieldsOf(EntityPersister mapping, Object entity) {
        Object[] values = mapping.getValues(entity);
        return IntStream.range(0, values.length)
                .filter(i -> values[i] != entity || mapping.getPropertyTypes()[i].isAssociationType())
                .filter(i -> values[i] != PropertyAccessStrategyBackRefImpl.UNKNOWN).toArray();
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

    /** Notes the current row. A rollback increments a version and changes nothing else, so that keeps the lock. */
    void compareWith(Object copy, List<CollectionSnapshot> collections) {
        current = copy == null ? null : mapping.getValues(copy);
        if (current == null || !(version instanceof Number)) {
            return;
        }
        int at = versionProperty();
        boolean[] isWritable = mapping.getPropertyUpdateability();
        if (!version.equals(current[at])
                && IntStream.of(fields).allMatch(i -> i == at || !isWritable[i]
                        || matches(session.getFactory(), types[i], stored[i], current[i]))
                && collections.stream().allMatch(collection -> collection.isCurrent(session))) {
            version = current[at];
        }
    }

    void restore() {
        if (isEnhanced()) {
            throw HibernateSnapshot.cannotRetry("loaded the bytecode-enhanced entity " + entityName());
        }
        for (int i : fields) {
            mapping.setValue(entity, i, initial[i].restore());
        }
        Object[] row = stored.clone();
        if (mapping.isVersioned()) {
            row[versionProperty()] = version;
            mapping.setValue(entity, versionProperty(), version);
        }
        attached = session.getPersistenceContext().addEntity(entity, readOnly ? Status.READ_ONLY : Status.MANAGED,
                readOnly ? null : row, key, version, LockMode.NONE, true, mapping, false);
    }

    /** Throws if the retry has written a column that a rival's commit or rollback changed after the request read it. */
    void requireNoLostUpdate() {
        boolean wasRefreshed = session.getPersistenceContext().getEntry(entity) != attached;
        if (current == null || readOnly || mapping.isVersioned() || wasRefreshed) {
            return;
        }
        for (int i : writtenFields()) {
            if (isStale(session.getFactory(), types[i], stored[i], current[i])) {
                throw new ObjectOptimisticLockingFailureException(entityName(), id(), Treaty.xid() + " cannot retry,"
                        + " because " + entityName() + "." + mapping.getPropertyNames()[i] + " differs from its row."
                        + " Either the retry would overwrite a rival's change or rollback, or the database has stored"
                        + " another value than this request saved, as it does for JSON text or in a trigger. Load or"
                        + " refresh that entity first inside the transaction, with PESSIMISTIC_WRITE", null);
            }
        }
    }

    /** By default, Hibernate updates all columns if one has changed. */
    private int[] writtenFields() {
        boolean[] isWritable = mapping.getPropertyUpdateability();
        int[] columns = IntStream.of(fields).filter(i -> isWritable[i] && !types[i].isCollectionType()).toArray();
        int[] changed = IntStream.of(columns).filter(i -> !types[i].isSame(stored[i], mapping.getValue(entity, i))).toArray();
        return changed.length == 0 || mapping.getMappedClass().isAnnotationPresent(DynamicUpdate.class) ? changed : columns;
    }

    /** Returns whether a value that the request knows certainly differs from one that has been read since. */
    static boolean isStale(SessionFactoryImplementor factory, Type type, Object known, Object read) {
        if (type instanceof ComponentType parts) {
            return IntStream.range(0, parts.getSubtypes().length).anyMatch(i -> isStale(factory,
                    parts.getSubtypes()[i], parts.getPropertyValue(known, i), parts.getPropertyValue(read, i)));
        }
        return !matches(factory, type, known, read) && (known == null || read == null || hasEquality(factory, type, known));
    }

    /** Two reads of a Blob, or of a class without equals(), always differ. */
    private static boolean hasEquality(SessionFactoryImplementor factory, Type type, Object value) {
        Object copy = type.deepCopy(value, factory);
        if (copy != value) {
            return type.isEqual(value, copy);
        }
        return type.isEntityType() || value instanceof Comparable || value instanceof Record;
    }

    /** Allows for the database's rounding of a value that this request has saved. */
    private static boolean matches(SessionFactoryImplementor factory, Type type, Object known, Object read) {
        if (type instanceof ComponentType parts) {
            return IntStream.range(0, parts.getSubtypes().length).allMatch(i -> matches(factory,
                    parts.getSubtypes()[i], parts.getPropertyValue(known, i), parts.getPropertyValue(read, i)));
        } else if (known instanceof BigDecimal exact && read instanceof BigDecimal rounded && rounded.scale() > 0) {
            return exact.setScale(rounded.scale(), RoundingMode.HALF_UP).equals(rounded);
        } else if (known instanceof Temporal exact && read instanceof Temporal rounded
                && exact.isSupported(ChronoUnit.NANOS)) {
            ChronoUnit precision = rounded.get(ChronoField.NANO_OF_SECOND) == 0 ? ChronoUnit.SECONDS : ChronoUnit.MICROS;
            return Duration.between(exact, rounded).abs().compareTo(precision.getDuration()) < 0;
        }
        return type.isCollectionType() || type.isEqual(known, read, factory);
    }

    private int versionProperty() {
        return mapping.getVersionMapping().getVersionAttribute().getStateArrayPosition();
    }
}

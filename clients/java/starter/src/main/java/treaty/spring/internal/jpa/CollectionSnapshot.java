package treaty.spring.internal.jpa;

import java.io.Serializable;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.collection.spi.PersistentIdentifierBag;
import org.hibernate.engine.spi.CollectionEntry;
import org.hibernate.engine.spi.CollectionKey;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.TypedValue;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.type.Type;
import org.springframework.util.ReflectionUtils;

/** One collection of a {@link HibernateSnapshot}. */
final class CollectionSnapshot {
    private final SessionImplementor session;
    private final PersistentCollection<?> collection;
    private final CollectionPersister mapping;
    private final Type elementType;
    private final Object owner;
    private final Object key;
    private final boolean wasLoaded;
    private final boolean wasDirty;
    /** Hibernate's record of the rows, from which a flush computes its statements. */
    private final Serializable stored;
    /** Of an unloaded collection, the operations that Hibernate has queued. One that adds nothing has a null element. */
    private final List<Member> members = new ArrayList<>();

    /** The index is a map's key, an ordered list's position, or null. */
    private record Member(Object index, ValueSnapshot element) { }

    @SuppressWarnings("removal") // only a Type copies each kind of element, in Hibernate 6 and 7
    CollectionSnapshot(SessionImplementor session, PersistentCollection<?> collection, CollectionEntry entry,
            UnmanagedSnapshot unmanaged) {
        this.session = session;
        this.collection = collection;
        mapping = entry.getLoadedPersister();
        elementType = mapping.getElementType();
        owner = collection.getOwner();
        key = entry.getLoadedKey();
        wasLoaded = collection.wasInitialized();
        wasDirty = collection.isDirty();
        stored = entry.getSnapshot();
        if (wasLoaded) {
            members.addAll(membersOf(collection, element -> unmanaged.add(elementType, element)));
        } else if (collection instanceof Collection) {
            collection.queuedAdditionIterator()
                    .forEachRemaining(added -> members.add(new Member(null, unmanaged.add(elementType, added))));
        }
    }

    Object owner() {
        return owner;
    }

    /** Resets and attaches the same object, because the controller or its view may hold it. */
    void restore() {
        if (wasDirty && !wasLoaded && !hasOnlyAdditions()) {
            throw HibernateSnapshot.cannotRetry("changed the unloaded collection " + mapping.getRole());
        } else if (wasLoaded && (mapping.isArray() || collection instanceof PersistentIdentifierBag)) {
            throw HibernateSnapshot.cannotRetry("loaded the array or id bag " + mapping.getRole());
        }
        // Unlike clear(), this does not break an iterator of the controller.
        Object unloaded = mapping.getCollectionSemantics().instantiateWrapper(key, mapping, session);
        ReflectionUtils.shallowCopyFieldState(unloaded, collection);
        collection.setOwner(owner);
        if (!wasLoaded) {
            session.getPersistenceContext().addUninitializedCollection(mapping, collection, key);
            return;
        }
        collection.initializeEmptyCollection(mapping);
        collection.setSnapshot(key, mapping.getRole(), stored);
        session.getPersistenceContext().addInitializedDetachedCollection(mapping, collection);
    }

    /** Is called once all collections are attached, because an element's hashCode() may use one. */
    @SuppressWarnings("unchecked") // the members came from this collection
    void refill() {
        for (Member member : members) {
            if (collection instanceof Map<?, ?> map) {
                ((Map<Object, Object>) map).put(member.index(), member.element().restore());
            } else {
                ((Collection<Object>) collection).add(member.element().restore());
            }
        }
        if (wasDirty) {
            collection.dirty();
        } else {
            collection.clearDirty();
        }
    }

    /** Compares the members with those of the owner's copy, which the reader must have loaded. */
    boolean isCurrent(SessionImplementor reader) {
        if (!wasLoaded) {
            return true;
        }
        PersistentCollection<?> current = reader.getPersistenceContext().getCollection(new CollectionKey(mapping, key));
        if (wasDirty || current == null) {
            return false;
        }
        current.forceInitialization();
        return count(members).equals(count(
                membersOf(current, element -> new ValueSnapshot(session.getFactory(), elementType, element))));
    }

    private boolean hasOnlyAdditions() {
        return !members.isEmpty() && members.stream().allMatch(member -> member.element().original() != null);
    }

    private List<Member> membersOf(PersistentCollection<?> loaded, Function<Object, ValueSnapshot> snapshot) {
        List<Member> found = new ArrayList<>();
        loaded.entries(mapping).forEachRemaining(entry -> found.add(new Member(
                mapping.hasIndex() ? loaded.getIndex(entry, found.size(), mapping) : null,
                snapshot.apply(loaded.getElement(entry)))));
        return found;
    }

    private Map<Object, Integer> count(List<Member> all) {
        record Identity(Object index, Object element) { }
        Map<Object, Integer> counts = new HashMap<>();
        for (Member member : all) {
            Object value = member.element().copy();
            Object element = value != null && elementType.isEntityType()
                    ? session.getFactory().getPersistenceUnitUtil().getIdentifier(value) : new TypedValue(elementType, value);
            counts.merge(new Identity(member.index(), element), 1, Integer::sum);
        }
        return counts;
    }
}

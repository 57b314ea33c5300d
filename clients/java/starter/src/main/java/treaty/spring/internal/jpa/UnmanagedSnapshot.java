package treaty.spring.internal.jpa;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.Deque;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.IntStream;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.ManagedEntity;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.type.CollectionType;
import org.hibernate.type.ComponentType;
import org.hibernate.type.Type;

/**
 * The new or detached entities, and the plain collections, that a block can reach. A failed attempt leaves its changes
 * in them, and Hibernate would take a generated id for a row that exists.
 */
final class UnmanagedSnapshot {
    private final SessionImplementor session;
    private final Set<Object> seen = Collections.newSetFromMap(new IdentityHashMap<>());
    private final Deque<Object> unvisited = new ArrayDeque<>();
    private final List<Runnable> fieldResets = new ArrayList<>();
    private final List<Runnable> refills = new ArrayList<>();

    UnmanagedSnapshot(SessionImplementor session, List<Object> arguments) {
        this.session = session;
        for (Object argument : arguments) {
            if (argument instanceof Collection<?> several && !(argument instanceof PersistentCollection)) {
                several.forEach(this::reach);
            }
            reach(argument);
        }
    }

    /** Takes a snapshot of a mapped value, and notes what it refers to. */
    ValueSnapshot add(Type type, Object value) {
        if (type instanceof CollectionType plain && (value instanceof Collection || value instanceof Map)
                && !(value instanceof PersistentCollection)) {
            addCollection(plain.getElementType(session.getFactory()), value);
        } else if (type.isEntityType()) {
            reach(value);
        } else if (type instanceof ComponentType parts && value != null) { // its copy shares collections and entities
            for (int i = 0; i < parts.getSubtypes().length; i++) {
                add(parts.getSubtypes()[i], parts.getPropertyValue(value, i));
            }
        }
        return new ValueSnapshot(session.getFactory(), type, value);
    }

    /** Takes the snapshots of the noted entities, and of all that they refer to. */
    void complete() {
        while (!unvisited.isEmpty()) {
            Object found = unvisited.remove();
            EntityPersister mapping = session.getFactory().getMappingMetamodel().findEntityDescriptor(found.getClass());
            if (mapping != null && !(found instanceof ManagedEntity) && !session.getPersistenceContext().isEntryFor(found)) {
                addEntity(mapping, found);
            }
        }
    }

    void restore() {
        fieldResets.forEach(Runnable::run);
        refills.forEach(Runnable::run);
    }

    private void reach(Object value) {
        if (value != null && seen.add(value)) {
            unvisited.add(value);
        }
    }

    private void addEntity(EntityPersister mapping, Object entity) {
        if (!mapping.getIdentifierType().isComponentType()) {
            Object id = mapping.getIdentifier(entity, session);
            fieldResets.add(() -> mapping.setIdentifier(entity, id, session));
        }
        for (int i : EntitySnapshot.fieldsOf(mapping, entity)) {
            ValueSnapshot value = add(mapping.getPropertyTypes()[i], mapping.getValue(entity, i));
            fieldResets.add(() -> mapping.setValue(entity, i, value.restore()));
        }
    }

    @SuppressWarnings("unchecked") // the keys and elements came from this collection
    private void addCollection(Type elementType, Object collection) {
        List<Object> keys = keysOf(collection);
        Collection<Object> live = (Collection<Object>) (collection instanceof Map<?, ?> map ? map.values() : collection);
        List<ValueSnapshot> snapshots = live.stream().map(element -> add(elementType, element)).toList();
        refills.add(() -> {
            List<Object> elements = snapshots.stream().map(ValueSnapshot::restore).toList();
            if (elements.equals(new ArrayList<>(live)) && keys.equals(keysOf(collection))) {
                return; // it may be immutable
            }
            live.clear();
            if (collection instanceof Map<?, ?> map) {
                IntStream.range(0, keys.size()).forEach(i -> ((Map<Object, Object>) map).put(keys.get(i), elements.get(i)));
            } else {
                live.addAll(elements);
            }
        });
    }

    private static List<Object> keysOf(Object collection) {
        return collection instanceof Map<?, ?> map ? new ArrayList<>(map.keySet()) : List.of();
    }
}

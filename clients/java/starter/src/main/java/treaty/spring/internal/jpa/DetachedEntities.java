package treaty.spring.internal.jpa;

import jakarta.persistence.OptimisticLockException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.persister.entity.EntityPersister;
import org.springframework.util.ClassUtils;
import org.springframework.web.context.request.RequestAttributes;
import org.springframework.web.context.request.RequestContextHolder;
import treaty.Treaty;

/**
 * The entities that a web request has loaded, and that are detached when an attempt starts: those of a servlet filter, or
 * all without open-in-view. A detached entity does not show which of its values were loaded, nor whether any was. So the
 * request keeps the loaded values, and they are compared with the row before the attempt saves the entity.
 */
final class DetachedEntities {
    private static final boolean HAS_WEB = ClassUtils.isPresent("org.springframework.web.context.request.RequestContextHolder", null);
    private static final String ATTRIBUTE = DetachedEntities.class.getName();
    /** An export detaches its entities to free their memory. A login check's are among the first. */
    private static final int ENTITIES_MAX = 1000;

    private final Map<Object, Load> unchecked = new IdentityHashMap<>();
    private final List<Object> saved = new ArrayList<>();

    /** A flush updates the entry's own values. A read-only entry has none. */
    private record Load(EntityEntry entry, Object[] first) {
        Object[] values() {
            return entry.getLoadedState() != null ? entry.getLoadedState() : first;
        }
    }

    /** Leaves out the entities that the request's sessions still manage. */
    DetachedEntities(List<RequestEntities> managed) {
        Map<Object, Load> loads = ofRequest(false);
        if (loads == null) {
            return;
        }
        synchronized (loads) {
            unchecked.putAll(loads);
        }
        managed.forEach(each -> each.entries().forEach((entity, entry) -> {
            Load load = unchecked.remove(entity);
            if (load != null) { // a retry has attached it with a new entry
                loads.put(entity, new Load(entry, load.first()));
            }
        }));
    }

    static void afterLoad(SessionImplementor session, Object entity, EntityPersister mapping) {
        Map<Object, Load> loads = mapping.isVersioned() || !mapping.isMutable() ? null : ofRequest(true);
        if (loads == null || loads.size() >= ENTITIES_MAX && !loads.containsKey(entity)) {
            return;
        }
        EntityEntry entry = session.getPersistenceContext().getEntry(entity);
        if (entry != null) {
            loads.put(entity, new Load(entry, entry.getLoadedState() != null ? entry.getLoadedState() : copy(mapping, entity)));
        }
    }

    /** Is called for a merge outside an attempt, after which the row rightly differs from the loaded values. */
    static void forget(Object entity) {
        Map<Object, Load> loads = ofRequest(false);
        if (loads != null) {
            loads.remove(entity);
        }
    }

    boolean isUnchecked(Object entity) {
        return unchecked.containsKey(entity);
    }

    /** Throws JPA's exception if the row no longer has the loaded values. */
    void beforeWrite(SessionImplementor writer, Object entity) {
        Load load = unchecked.get(entity);
        if (load == null || !load.entry().isExistsInDatabase() || load.entry().getPersister().getFactory() != writer.getFactory()) {
            return;
        }
        EntityEntry entry = load.entry();
        String why = RequestEntities.compareForWrite(writer, entity, entry, load.values(),
                RequestEntities.updatableColumns(entry.getPersister(), entity).toArray());
        if (why != null) {
            throw new OptimisticLockException(Treaty.xid() + " cannot save the detached " + entity.getClass().getSimpleName() + " "
                    + entry.getId() + " that its request loaded earlier: it differs from its row, and " + why
                    + ". Load it by its id in the transaction, and change that entity");
        }
        unchecked.remove(entity);
    }

    /** Is called for each merge in the attempt, also of an entity that the attempt has loaded. */
    void noteMerge(Object entity) {
        Map<Object, Load> loads = ofRequest(false);
        if (loads != null && loads.containsKey(entity)) {
            saved.add(entity);
        }
    }

    /** Is called when the attempt's code has returned. After a failure, the next attempt compares again. */
    void forgetSaved() {
        saved.forEach(DetachedEntities::forget);
    }

    private static Object[] copy(EntityPersister mapping, Object entity) {
        Object[] values = mapping.getValues(entity);
        RequestEntities.updatableColumns(mapping, entity)
                .forEach(i -> values[i] = mapping.getPropertyTypes()[i].deepCopy(values[i], mapping.getFactory()));
        return values;
    }

    /** Returns null outside a web request. Its tasks may share the map. */
    @SuppressWarnings("unchecked")
    private static Map<Object, Load> ofRequest(boolean creates) {
        RequestAttributes request = HAS_WEB ? RequestContextHolder.getRequestAttributes() : null;
        if (request == null) {
            return null;
        }
        try {
            var loads = (Map<Object, Load>) request.getAttribute(ATTRIBUTE, RequestAttributes.SCOPE_REQUEST);
            if (loads == null && creates) {
                loads = Collections.synchronizedMap(new IdentityHashMap<>());
                request.setAttribute(ATTRIBUTE, loads, RequestAttributes.SCOPE_REQUEST);
            }
            return loads;
        } catch (RuntimeException recycled) { // a task has kept the attributes of a request that is over
            return null;
        }
    }
}

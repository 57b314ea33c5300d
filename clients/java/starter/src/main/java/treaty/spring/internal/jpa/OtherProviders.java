package treaty.spring.internal.jpa;

import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityNotFoundException;
import jakarta.persistence.metamodel.EmbeddableType;
import jakarta.persistence.metamodel.EntityType;
import jakarta.persistence.metamodel.ManagedType;
import jakarta.persistence.metamodel.SingularAttribute;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicBoolean;
import org.hibernate.Session;
import org.springframework.beans.PropertyAccessor;
import org.springframework.beans.PropertyAccessorFactory;
import org.springframework.dao.OptimisticLockingFailureException;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;
import treaty.Framework;
import treaty.Treaty;
import treaty.internal.Coordinator;

/**
 * Refreshes all entities that open-in-view holds in EclipseLink when an attempt starts, because they may have values that
 * a rival has rolled back. JPA cannot list an EntityManager's entities, so any further provider only gets a warning.
 */
public final class OtherProviders {
    private static final boolean HAS_HIBERNATE = ClassUtils.isPresent("org.hibernate.Session", null);
    private static final String REMEDY = "; or set spring.jpa.open-in-view=false";
    private static final AtomicBoolean WARNED = new AtomicBoolean();

    private OtherProviders() { }

    /** One attribute of an entity or an embeddable, with its value when the block began. */
    private record Value(Object owner, String name, Object first) {
        boolean hasChanged() {
            return !Objects.deepEquals(first, accessor(owner, name).getPropertyValue(name));
        }
    }

    public static void refreshEntities() {
        eclipseLink().forEach(OtherProviders::refresh);
    }

    /**
     * A rollback detaches the request's entities, so a retry's change of one would be lost. To notice it even if the failed
     * attempt has stored the same value, the retry starts from the first values.
     */
    public static Framework.Snapshot refusingChanges(Framework.Snapshot others) {
        List<Value> values = new ArrayList<>();
        eclipseLink().forEach(manager -> entities(manager).forEach((entity, type) -> addValues(entity, type, values)));
        return new Framework.Snapshot() {
            @Override
            public void restore() {
                others.restore();
                values.stream().filter(Value::hasChanged)
                        .forEach(each -> accessor(each.owner(), each.name()).setPropertyValue(each.name(), each.first()));
            }

            @Override
            public void requireNoLostUpdate() {
                others.requireNoLostUpdate();
                values.stream().filter(Value::hasChanged).findFirst().ifPresent(each -> {
                    throw new IllegalStateException(Treaty.xid() + " cannot retry after a lock conflict, because it changes "
                            + each.owner().getClass().getSimpleName() + "." + each.name() + " of an entity that the rollback has"
                            + " detached from EclipseLink. Pass its id, and load it in the transaction");
                });
            }
        };
    }

    private static void addValues(Object owner, ManagedType<?> type, List<Value> values) {
        for (SingularAttribute<?, ?> attribute : type.getSingularAttributes()) {
            Object value = accessor(owner, attribute.getName()).getPropertyValue(attribute.getName());
            if (value != null || !attribute.isAssociation()) { // a woven lazy association is null until it is read
                values.add(new Value(owner, attribute.getName(), value));
            }
            if (value != null && attribute.getType() instanceof EmbeddableType<?> parts) {
                addValues(value, parts, values);
            }
        }
    }

    /** Returns the thread's EntityManagers of EclipseLink, and warns of an unknown provider's. */
    private static List<EntityManager> eclipseLink() {
        List<EntityManager> managers = new ArrayList<>();
        for (Object resource : TransactionSynchronizationManager.getResourceMap().values()) {
            if (!(resource instanceof EntityManagerHolder holder) || !holder.getEntityManager().isOpen()) {
                continue;
            }
            Object delegate = holder.getEntityManager().getDelegate();
            String provider = delegate.getClass().getName();
            if (provider.startsWith("org.eclipse.persistence.")) {
                managers.add(holder.getEntityManager());
            } else if (!(HAS_HIBERNATE && delegate instanceof Session) && !WARNED.getAndSet(true)) {
                Coordinator.LOG.log(Level.WARNING, "a transaction cannot refresh the entities that its request has loaded with "
                        + provider + ", so it can commit a value that a rival has rolled back; call the EntityManager's clear()"
                        + " before the transaction" + REMEDY);
            }
        }
        return managers;
    }

    private static Map<Object, EntityType<?>> entities(EntityManager manager) {
        Map<Class<?>, EntityType<?>> types = new HashMap<>();
        manager.getMetamodel().getEntities().forEach(type -> types.put(type.getJavaType(), type));
        Map<Object, EntityType<?>> entities = new IdentityHashMap<>();
        for (Object each : ((Map<?, ?>) call(call(manager.getDelegate(), "getUnitOfWork"), "getCloneMapping")).keySet()) {
            if (types.containsKey(each.getClass())) { // it also lists embeddables
                entities.put(each, types.get(each.getClass()));
            }
        }
        return entities;
    }

    private static void refresh(EntityManager manager) {
        Map<Object, EntityType<?>> entities = entities(manager);
        Map<Object, List<Object>> versions = new IdentityHashMap<>(); // all of them first, because a refresh cascades
        entities.forEach((entity, type) -> versions.put(entity, version(type, entity)));
        if (!versions.isEmpty() && (boolean) call(call(manager.getDelegate(), "getUnitOfWork"), "hasChanges")) {
            throw new IllegalStateException(Treaty.xid() + " cannot refresh the entities that its request loaded earlier with"
                    + " EclipseLink, because one has an unsaved change. Save it first, or change it in the transaction" + REMEDY);
        }
        versions.forEach((entity, version) -> {
            try {
                manager.refresh(entity);
            } catch (EntityNotFoundException e) {
                throw refusal(entity, "its row has been deleted or rolled back", e);
            }
            if (!version.equals(version(entities.get(entity), entity))) {
                throw refusal(entity, "its @Version has changed since", null); // the request has relied on the old one
            }
        });
    }

    private static List<Object> version(EntityType<?> type, Object entity) {
        return type.getSingularAttributes().stream().filter(SingularAttribute::isVersion).map(SingularAttribute::getName)
                .map(name -> accessor(entity, name).getPropertyValue(name)).toList();
    }

    private static PropertyAccessor accessor(Object owner, String name) {
        PropertyAccessor fields = PropertyAccessorFactory.forDirectFieldAccess(owner);
        return fields.isReadableProperty(name) ? fields : PropertyAccessorFactory.forBeanPropertyAccess(owner);
    }

    private static RuntimeException refusal(Object entity, String why, Throwable cause) {
        return new OptimisticLockingFailureException(Treaty.xid() + " cannot use the " + entity.getClass().getSimpleName()
                + " that its request loaded earlier: " + why + ". Load it only in the transaction" + REMEDY, cause);
    }

    private static Object call(Object target, String name) {
        var method = ClassUtils.getMethodIfAvailable(target.getClass(), name, new Class<?>[0]);
        if (method == null) {
            throw new IllegalStateException(Treaty.xid() + " cannot refresh the entities that its request has loaded, because"
                    + " this version of EclipseLink lacks " + name + "(). Upgrade Treaty" + REMEDY);
        }
        return ReflectionUtils.invokeMethod(method, target);
    }
}

package treaty.spring.internal.jpa;

import java.util.Collections;
import java.util.List;
import java.util.Set;
import java.util.WeakHashMap;
import org.hibernate.Hibernate;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.event.service.spi.EventListenerRegistry;
import org.hibernate.event.spi.EventType;
import org.hibernate.event.spi.MergeContext;
import org.hibernate.event.spi.MergeEvent;
import org.hibernate.event.spi.MergeEventListener;
import org.hibernate.event.spi.PostLoadEvent;
import org.hibernate.event.spi.PostLoadEventListener;
import org.hibernate.event.spi.PreDeleteEvent;
import org.hibernate.event.spi.PreDeleteEventListener;
import org.hibernate.event.spi.PreUpdateEvent;
import org.hibernate.event.spi.PreUpdateEventListener;
import treaty.Computation;

/**
 * Shows an attempt's writes to {@link RequestEntities} and {@link DetachedEntities} before they run, and each load to the
 * latter. Hibernate's listeners belong to a whole factory, so they find the attempt by its thread. That includes its further
 * sessions, as with REQUIRES_NEW.
 */
final class RequestWrites implements PreUpdateEventListener, PreDeleteEventListener, MergeEventListener, PostLoadEventListener {
    private static final ThreadLocal<Attempt> WATCHED = new ThreadLocal<>();
    private static final Set<SessionFactoryImplementor> FACTORIES = Collections.newSetFromMap(new WeakHashMap<>());

    private RequestWrites() { }

    private record Attempt(List<RequestEntities> managed, DetachedEntities detached) { }

    static <T, E extends Throwable> T watch(List<RequestEntities> entities, Computation<T, E> attempt) throws E {
        entities.forEach(each -> listenTo(each.factory()));
        Attempt outer = WATCHED.get();
        var detached = new DetachedEntities(entities);
        WATCHED.set(new Attempt(entities, detached));
        try {
            T result = attempt.call();
            detached.forgetSaved();
            return result;
        } finally {
            WATCHED.set(outer);
        }
    }

    static synchronized void listenTo(SessionFactoryImplementor factory) {
        if (FACTORIES.add(factory)) {
            var listener = new RequestWrites();
            EventListenerRegistry registry = factory.getEventEngine().getListenerRegistry();
            CachedEntities.listenTo(registry);
            registry.getEventListenerGroup(EventType.PRE_UPDATE).appendListener(listener);
            registry.getEventListenerGroup(EventType.PRE_DELETE).appendListener(listener);
            registry.getEventListenerGroup(EventType.MERGE).prependListener(listener);
            registry.getEventListenerGroup(EventType.POST_LOAD).prependListener(listener); // ahead of @PostLoad methods
        }
    }

    @Override
    public void onPostLoad(PostLoadEvent event) {
        DetachedEntities.afterLoad(event.getSession(), event.getEntity(), event.getPersister());
    }

    private static void beforeFlush(Object entity, Object[] values) {
        Attempt attempt = WATCHED.get();
        if (attempt == null) {
            return;
        }
        attempt.managed().forEach(each -> each.beforeFlush(entity, values));
        if (attempt.detached().isUnchecked(entity)) { // Hibernate 6's update() or delete() has attached the object itself
            RequestSessions.bound().values().stream().filter(session -> session.getPersistenceContext().getEntry(entity) != null)
                    .forEach(session -> attempt.detached().beforeWrite(session, entity));
        }
    }

    /** Neither this nor onPreDelete() may call the event's getSession(), whose return type changed in Hibernate 7.2. */
    @Override
    public boolean onPreUpdate(PreUpdateEvent event) {
        beforeFlush(event.getEntity(), event.getState());
        return false; // no veto
    }

    @Override
    public boolean onPreDelete(PreDeleteEvent event) {
        beforeFlush(event.getEntity(), null);
        return false;
    }

    /** A merge copies all values of a detached entity to a current one, so the later UPDATE cannot tell that they are old. */
    @Override
    public void onMerge(MergeEvent event) {
        if (!Hibernate.isInitialized(event.getOriginal())) {
            return;
        }
        Object entity = Hibernate.unproxy(event.getOriginal());
        if (event.getSession().getPersistenceContext().getEntry(entity) != null) {
            return;
        }
        Attempt attempt = WATCHED.get();
        if (attempt == null) {
            DetachedEntities.forget(entity);
            return;
        }
        attempt.managed().forEach(each -> each.beforeWrite(event.getSession(), entity, null));
        attempt.detached().beforeWrite(event.getSession(), entity);
        attempt.detached().noteMerge(entity);
    }

    @Override
    public void onMerge(MergeEvent event, MergeContext copied) {
        onMerge(event);
    }
}

package treaty.spring.internal;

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
import org.hibernate.event.spi.PreDeleteEvent;
import org.hibernate.event.spi.PreDeleteEventListener;
import org.hibernate.event.spi.PreUpdateEvent;
import org.hibernate.event.spi.PreUpdateEventListener;
import treaty.Computation;

/**
 * Shows an attempt's writes to {@link RequestEntities} before they run. Hibernate's listeners belong to a whole factory,
 * so they find the attempt by its thread. That includes its further sessions, as with REQUIRES_NEW.
 */
final class RequestWrites implements PreUpdateEventListener, PreDeleteEventListener, MergeEventListener {
    private static final ThreadLocal<List<RequestEntities>> WATCHED = new ThreadLocal<>();
    private static final Set<SessionFactoryImplementor> FACTORIES = Collections.newSetFromMap(new WeakHashMap<>());

    private RequestWrites() { }

    static <T, E extends Throwable> T watch(List<RequestEntities> entities, Computation<T, E> attempt) throws E {
        entities.forEach(each -> listenTo(each.factory()));
        List<RequestEntities> outer = WATCHED.get();
        WATCHED.set(entities);
        try {
            return attempt.call();
        } finally {
            WATCHED.set(outer);
        }
    }

    private static synchronized void listenTo(SessionFactoryImplementor factory) {
        if (FACTORIES.add(factory)) {
            var listener = new RequestWrites();
            EventListenerRegistry registry = factory.getEventEngine().getListenerRegistry();
            registry.getEventListenerGroup(EventType.PRE_UPDATE).appendListener(listener);
            registry.getEventListenerGroup(EventType.PRE_DELETE).appendListener(listener);
            registry.getEventListenerGroup(EventType.MERGE).prependListener(listener);
        }
    }

    private static List<RequestEntities> watched() {
        List<RequestEntities> entities = WATCHED.get();
        return entities == null ? List.of() : entities;
    }

    /** Neither this nor onPreDelete() may call the event's getSession(), whose return type changed in Hibernate 7.2. */
    @Override
    public boolean onPreUpdate(PreUpdateEvent event) {
        watched().forEach(each -> each.beforeFlush(event.getEntity(), event.getState()));
        return false; // no veto
    }

    @Override
    public boolean onPreDelete(PreDeleteEvent event) {
        watched().forEach(each -> each.beforeFlush(event.getEntity(), null));
        return false;
    }

    /** A merge copies all values of a detached entity to a current one, so the later UPDATE cannot tell that they are old. */
    @Override
    public void onMerge(MergeEvent event) {
        if (watched().isEmpty() || !Hibernate.isInitialized(event.getOriginal())) {
            return;
        }
        Object entity = Hibernate.unproxy(event.getOriginal());
        if (event.getSession().getPersistenceContext().getEntry(entity) == null) {
            watched().forEach(each -> each.beforeWrite(event.getSession(), entity, null));
        }
    }

    @Override
    public void onMerge(MergeEvent event, MergeContext copied) {
        onMerge(event);
    }
}

package treaty.spring.internal.jpa;

import org.hibernate.event.service.spi.EventListenerRegistry;
import org.hibernate.event.spi.EventType;
import org.hibernate.persister.entity.EntityPersister;
import treaty.RejectedException;
import treaty.internal.Context;
import treaty.internal.Scope;

/** Refuses a global transaction's write of an entity in the second-level cache, which its local commit would fill. */
final class CachedEntities {
    private CachedEntities() { }

    static void listenTo(EventListenerRegistry registry) {
        registry.getEventListenerGroup(EventType.PRE_INSERT).appendListener(event -> check(event.getPersister()));
        registry.getEventListenerGroup(EventType.PRE_UPDATE).appendListener(event -> check(event.getPersister()));
        registry.getEventListenerGroup(EventType.PRE_DELETE).appendListener(event -> check(event.getPersister()));
    }

    /** Returns false, which is no veto. */
    private static boolean check(EntityPersister persister) {
        Scope scope = Context.current().scope();
        if (scope.xid() == null || !persister.canWriteToCache()) {
            return false;
        }
        var refusal = new RejectedException("a write of " + persister.getEntityName() + " is refused, because the"
                + " second-level cache would keep it even if " + scope.xid() + " rolls back; remove @Cache and @Cacheable"
                + " from that entity, or mark it @Cacheable(false)", scope.xid(), null, null);
        scope.lose(refusal.getMessage(), refusal); // a framework may swallow it
        throw refusal;
    }
}

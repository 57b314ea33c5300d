package treaty.spring.internal.jpa;

import java.lang.System.Logger.Level;
import java.util.List;
import java.util.stream.Stream;
import org.springframework.util.ReflectionUtils;
import treaty.Framework;
import treaty.Treaty;
import treaty.internal.Coordinator;

/** Checks the internals of Hibernate that {@link HibernateSnapshot} and {@link RequestEntities} use. It links to none of them. */
public final class HibernateNames {
    /** Each is a class below org.hibernate with its members: a field, or a method and its number of parameters. */
    private static final List<String> NAMES = List.of(
            "proxy.AbstractLazyInitializer initialized setImplementation/1 getInternalIdentifier/0",
            "property.access.internal.PropertyAccessStrategyBackRefImpl UNKNOWN",
            "engine.spi.PersistenceContext addEntity/9 addUninitializedCollection/3 addInitializedDetachedCollection/2"
                    + " reassociateProxy/2 reentrantSafeEntityEntries/0 forEachCollectionEntry/2",
            "engine.spi.EntityEntry getLoadedState/0 getEntityKey/0 isExistsInDatabase/0",
            "engine.spi.CollectionEntry getLoadedPersister/0 getLoadedKey/0 getSnapshot/0",
            "collection.spi.PersistentCollection initializeEmptyCollection/1 setSnapshot/3 queuedAdditionIterator/0",
            "collection.spi.CollectionSemantics instantiateWrapper/3",
            "persister.collection.CollectionPersister getElementType/0",
            "persister.entity.EntityPersister getPropertyTypes/0 getPropertyUpdateability/0 getPropertyLaziness/0 findDirty/4",
            "event.spi.EventEngine getListenerRegistry/0",
            "event.spi.PreUpdateEvent getEntity/0 getState/0",
            "event.spi.PreDeleteEvent getEntity/0",
            "event.spi.PostLoadEvent getSession/0 getEntity/0 getPersister/0",
            "event.spi.MergeEvent getSession/0 getOriginal/0",
            "Session byMultipleIds/1");

    private HibernateNames() { }

    /** Returns null if all exist. Otherwise it warns, and returns a snapshot that refuses each retry. */
    public static Framework.Snapshot probe(ClassLoader loader) {
        List<String> missing = missing(loader);
        if (missing.isEmpty()) {
            return null;
        }
        String why = " cannot retry under open-in-view, because this version of Hibernate lacks " + missing
                + "; upgrade Treaty, or set spring.jpa.open-in-view=false";
        Coordinator.LOG.log(Level.WARNING, "a transaction" + why
                + ". Nor does it refresh or check the entities that its request has loaded");
        return new Framework.Snapshot() {
            @Override
            public void restore() {
                throw new IllegalStateException(Treaty.xid() + why);
            }
        };
    }

    public static List<String> missing(ClassLoader loader) {
        String proxies = has(loader, "engine.internal.StatefulPersistenceContext", "proxiesByKey") // Hibernate 6.3
                ? "engine.internal.StatefulPersistenceContext proxiesByKey" : "engine.spi.PersistenceContext getEntityHoldersByKey/0";
        return Stream.concat(NAMES.stream(), Stream.of(proxies)).map(line -> line.split(" ")).flatMap(words -> Stream.of(words).skip(1)
                .filter(member -> !has(loader, words[0], member)).map(member -> words[0] + "." + member)).toList();
    }

    private static boolean has(ClassLoader loader, String name, String member) {
        try {
            Class<?> type = Class.forName("org.hibernate." + name, false, loader);
            return member.contains("/") ? Stream.of(type.getMethods())
                    .anyMatch(method -> member.equals(method.getName() + "/" + method.getParameterCount()))
                    : ReflectionUtils.findField(type, member) != null;
        } catch (ClassNotFoundException | LinkageError e) {
            return false;
        }
    }
}

package spec;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.Table;
import java.lang.reflect.Proxy;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.DataSource;
import org.hibernate.SessionFactory;
import org.hibernate.annotations.Cache;
import org.hibernate.annotations.CacheConcurrencyStrategy;
import org.hibernate.boot.spi.SessionFactoryOptions;
import org.hibernate.cache.cfg.spi.DomainDataRegionBuildingContext;
import org.hibernate.cache.cfg.spi.DomainDataRegionConfig;
import org.hibernate.cache.spi.support.DomainDataStorageAccess;
import org.hibernate.cache.spi.support.RegionFactoryTemplate;
import org.hibernate.cache.spi.support.StorageAccess;
import org.hibernate.cfg.Configuration;
import org.hibernate.engine.spi.SessionFactoryImplementor;

/** The table items as an entity in Hibernate's second-level cache, whose regions are maps. */
public final class CachedItems {
    private CachedItems() { }

    @Entity
    @Table(name = "items")
    @Cache(usage = CacheConcurrencyStrategy.READ_WRITE)
    public static class Item {
        @Id
        public String id;
        public int n;
    }

    public static SessionFactory factory(DataSource pool) {
        var configuration = new Configuration().addAnnotatedClass(Item.class);
        configuration.getProperties().putAll(Map.of("hibernate.connection.datasource", pool,
                "hibernate.cache.region.factory_class", new Regions()));
        return configuration.buildSessionFactory();
    }

    @SuppressWarnings("serial")
    private static final class Regions extends RegionFactoryTemplate {
        private static DomainDataStorageAccess storage() {
            Map<Object, Object> map = new ConcurrentHashMap<>();
            return (DomainDataStorageAccess) Proxy.newProxyInstance(Regions.class.getClassLoader(),
                    new Class<?>[] {DomainDataStorageAccess.class}, (self, method, values) -> switch (method.getName()) {
                        case "getFromCache" -> map.get(values[0]);
                        case "putIntoCache", "putFromLoad" -> map.put(values[0], values[1]);
                        default -> null;
                    });
        }

        @Override
        protected DomainDataStorageAccess createDomainDataStorageAccess(DomainDataRegionConfig config,
                DomainDataRegionBuildingContext context) {
            return storage();
        }

        @Override
        protected StorageAccess createQueryResultsRegionStorageAccess(String name, SessionFactoryImplementor factory) {
            return storage();
        }

        @Override
        protected StorageAccess createTimestampsRegionStorageAccess(String name, SessionFactoryImplementor factory) {
            return storage();
        }

        @Override
        protected void prepareForUse(SessionFactoryOptions options, Map<String, Object> settings) { }

        @Override
        protected void releaseFromUse() { }
    }
}

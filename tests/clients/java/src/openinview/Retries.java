package openinview;

import com.zaxxer.hikari.HikariDataSource;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.LockModeType;
import jakarta.persistence.OptimisticLockException;
import jakarta.persistence.RollbackException;
import jakarta.persistence.Tuple;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.math.BigDecimal;
import java.time.Instant;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;
import openinview.Model.Customer;
import openinview.Model.Region;
import openinview.Model.Stock;
import org.hibernate.CacheMode;
import org.hibernate.Hibernate;
import org.hibernate.LockMode;
import org.hibernate.Session;
import org.hibernate.SessionFactory;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.query.Order;
import org.hibernate.query.Page;
import org.hibernate.query.SelectionQuery;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.ApplicationContext;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.dao.OptimisticLockingFailureException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.mock.web.MockHttpServletRequest;
import org.springframework.orm.jpa.JpaSystemException;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.support.OpenEntityManagerInViewInterceptor;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;
import org.springframework.web.context.request.RequestContextHolder;
import org.springframework.web.context.request.ServletWebRequest;
import org.springframework.web.context.request.WebRequestInterceptor;
import service.Pools;
import treaty.ConflictException;
import treaty.Treaty;
import treaty.spring.GlobalTransaction;
import treaty.spring.internal.jpa.HibernateNames;

/**
 * Each public method is a request under open-in-view that loads entities and then runs a block three times. It runs
 * with conflicts before the local commit, and again with conflicts after it.
 *
 * <p>Arguments: the variables with the application's URL and the oracle's, which has no Treaty.
 */
public final class Retries {
    /** These also run with HibernateTransactionManager and its own open-in-view. */
    private static final Set<String> ALSO_NATIVE = Set.of("eachKindOfReadRefreshesAnEntityOfTheRequest",
            "eachReadOfHibernatesOwnApiRefreshesAnEntity", "changesBeforeInsideAndAfterTheBlockAreSavedOnce",
            "anArgumentIsNotWrittenWithARolledBackValue", "anEntityThatEqualsItsRowIsWrittenByEachRoute",
            "aDetachedEntityIsNotSavedWithARolledBackValue");

    private String id = UUID.randomUUID().toString();
    private final JdbcTemplate oracle;
    private final JdbcTemplate jdbc;
    private final EntityManager entities;
    private final EntityManagerFactory factory;
    private final TransactionTemplate transactions;
    private final Treaty treaty;
    private final Application service;
    private final boolean commitsLocally;
    private final boolean isNative;

    @EnableAutoConfiguration
    static class Application {
        @GlobalTransaction(attempts = 3)
        public void run(Object entity, List<?> more, Runnable attempt) {
            attempt.run();
        }
    }

    private Retries(ApplicationContext context, JdbcTemplate oracle, boolean commitsLocally, boolean isNative)
            throws ReflectiveOperationException {
        this.oracle = oracle;
        this.commitsLocally = commitsLocally;
        jdbc = context.getBean(JdbcTemplate.class);
        this.isNative = isNative;
        if (isNative) {
            factory = context.getBean(EntityManagerFactory.class).unwrap(SessionFactory.class);
            entities = SharedEntityManagerCreator.createSharedEntityManager(factory);
            transactions = new TransactionTemplate((PlatformTransactionManager) nativeManager()
                    .getConstructor(SessionFactory.class).newInstance(factory));
        } else {
            factory = context.getBean(EntityManagerFactory.class);
            entities = context.getBean(EntityManager.class);
            transactions = context.getBean(TransactionTemplate.class);
        }
        treaty = context.getBean(Treaty.class);
        service = context.getBean(Application.class);
    }

    /** Hibernate has keyed pages since 6.5. */
    private static Object firstOfKeyedPage(SelectionQuery<Customer> query) {
        if (!ClassUtils.hasMethod(Page.class, "keyedBy", Order.class)) {
            return query.list().get(0);
        }
        Object page = ReflectionUtils.invokeMethod(ClassUtils.getMethod(Page.class, "keyedBy", Order.class), Page.first(1),
                Order.asc(Customer.class, "id"));
        Object keyed = ReflectionUtils.invokeMethod(
                ClassUtils.getMethod(SelectionQuery.class, "getKeyedResultList", page.getClass()), query, page);
        return new BeanWrapperImpl(keyed).getPropertyValue("resultList[0]");
    }

    /** Spring 7 has moved it. */
    private static Class<?> nativeManager() throws ClassNotFoundException {
        String old = "org.springframework.orm.hibernate5.HibernateTransactionManager";
        return Class.forName(ClassUtils.isPresent(old, null) ? old : old.replace("hibernate5", "jpa.hibernate"));
    }

    public static void main(String[] arguments) throws Exception {
        var application = new SpringApplication(Application.class);
        try (HikariDataSource given = Pools.of(arguments[0], 1)) {
            application.setDefaultProperties(Map.of("spring.datasource.url", given.getJdbcUrl(),
                    "spring.datasource.username", given.getUsername(),
                    "spring.datasource.password", Objects.toString(given.getPassword(), "")));
            if (new JdbcTemplate(given).queryForObject("SELECT version()", String.class).contains("MariaDB")) {
                // Hibernate does not recognize MariaDB behind MySQL's driver.
                System.setProperty("spring.jpa.database-platform", "org.hibernate.dialect.MariaDBDialect");
            }
        }
        boolean passed = true;
        try (HikariDataSource oracle = Pools.of(arguments[1], 1); var context = application.run(
                "--treaty.version-columns-configured=true", "--treaty.outside=true", "--spring.flyway.enabled=false",
                "--spring.jpa.hibernate.ddl-auto=update", "--spring.jpa.properties.hibernate.generate_statistics=true",
                "--spring.main.web-application-type=none", "--spring.main.banner-mode=off", "--logging.level.root=off")) {
            for (Method check : Retries.class.getDeclaredMethods()) {
                if (check.getModifiers() == Modifier.PUBLIC) {
                    passed &= new Retries(context, new JdbcTemplate(oracle), false, false).request(check);
                    passed &= new Retries(context, new JdbcTemplate(oracle), true, false).request(check);
                    if (ALSO_NATIVE.contains(check.getName())) {
                        passed &= new Retries(context, new JdbcTemplate(oracle), false, true).request(check);
                    }
                }
            }
            passed &= new EclipseLink(context, new JdbcTemplate(oracle)).run();
        }
        System.exit(passed ? 0 : 1);
    }

    public void lazyFieldsLoadAfterTheBlock() {
        Customer customer = customer();
        List<?> inTheView = customer.purchases;
        retry(() -> customer().points++);
        same(List.of(Hibernate.isInitialized(inTheView), Hibernate.isInitialized(customer.notes)), List.of(false, true));
        same(List.of(inTheView.size(), customer.region.add(0), customer.points), List.of(1, 0, 1));
        same(Set.copyOf(customer.tags), Set.of("a"));
        same(customer.purchases.get(0).customer == customer && customer.card.customer == customer, true);
    }

    public void changesBeforeInsideAndAfterTheBlockAreSavedOnce() {
        Customer customer = customer();
        customer.name = "new";
        customer.tags.add("b");
        retry(() -> {
            customer.points++;
            customer.card.stamps++;
            customer.address = new Model.Address(customer.address.city() + "!");
            entities.merge(customer);
        });
        local(() -> customer.points += 10);
        row("customer", "name, points, city", "new", 11, "Oslo!");
        same(count("tag"), 2);
        row("card", "stamps", 1);
    }

    public void aRetrySeesWhatTheControllerSaw() {
        Customer customer = customer();
        same(customer.tags.size(), 1);
        retry(() -> {
            customer.card.stamps += customer.points + customer.tags.size();
            customer.region.add(1); // the controller has not loaded it
        }, "UPDATE view_customer SET points = 100 WHERE id = ?", "UPDATE view_region SET sales = 50 WHERE id = ?",
                "INSERT INTO view_tag (customer_id, tags) VALUES (?, 'late')");
        row("card", "stamps", 1);
        row("customer", "points", 100);
        row("region", "sales", 51);
        same(count("tag"), 2);
    }

    public void aSecondCheckoutOfOneCartFails() {
        Customer customer = customer();
        same(customer.purchases.size(), 1);
        fails(OptimisticLockingFailureException.class, "", () -> retry(() -> {
            customer.points++;
            customer.purchases.clear();
        }, "DELETE FROM view_purchase WHERE customer_id = ?"));
        row("customer", "points", 0);
    }

    public void aFetchJoinKeepsItsFilter() {
        Object chosen = customer().purchases.get(0).id;
        local(customer()::buy);
        entities.clear();
        Customer customer = entities.createQuery("SELECT c FROM Customer c JOIN FETCH c.purchases p WHERE p.id = ?1",
                Customer.class).setParameter(1, chosen).getSingleResult();
        retry(() -> customer.purchases.clear());
        same(count("purchase"), 1);
    }

    public void theControllerMayIterateAroundItsBlocks() {
        local(customer()::buy);
        for (Model.Purchase purchase : customer().purchases) {
            retry(() -> purchase.customer.points++);
        }
        row("customer", "points", 2);
    }

    public void aRetryDoesNotOverwriteARivalsNumber() {
        Region region = entities.find(Region.class, id);
        fails(OptimisticLockingFailureException.class, "Region.sales",
                () -> retry(() -> region.add(1), "UPDATE view_region SET sales = 50 WHERE id = ?"));
        row("region", "sales", 50);
        Customer customer = customer();
        fails(OptimisticLockingFailureException.class, "Customer.wallet",
                () -> retry(() -> customer.wallet.cents++, "UPDATE view_customer SET cents = 7 WHERE id = ?"));
        row("customer", "cents", 7);
    }

    public void aRetryDoesNotWriteARolledBackValueAgain() {
        // The oracle does what a rival and its rollback do. The block never touches these columns.
        Map.of("points", "points = 7", "address", "city = 'Rome'", "words", "words = 'x'", "region", "region_id = NULL")
                .forEach((field, undecided) -> {
                    oracle.update("UPDATE view_customer SET " + undecided + " WHERE id = ?", id);
                    Customer customer = customer();
                    fails(OptimisticLockingFailureException.class, "Customer." + field, () -> retry(() -> customer.name = "new",
                            "UPDATE view_customer SET points = 0, city = 'Oslo', words = 'a', region_id = id WHERE id = ?"));
                    row("customer", "name, points, city, words, region_id", "old", 0, "Oslo", "a", id);
                });
    }

    public void aSecondClickThatSetsTheSameStatusFails() {
        Customer customer = customer();
        fails(OptimisticLockingFailureException.class, "Customer.name", () -> retry(() -> {
            customer.name = "paid";
            customer.card.stamps++;
        }, "UPDATE view_customer SET name = 'paid' WHERE id = ?"));
        row("card", "stamps", 0);
    }

    public void aDynamicUpdateKeepsARivalsOtherColumns() {
        Region region = entities.find(Region.class, id);
        retry(() -> region.add(1), "UPDATE view_region SET name = 'north' WHERE id = ?");
        row("region", "sales, name", 1, "north");
    }

    public void aValueWithoutEqualsIsNotTakenForARivalsChange() {
        oracle.update("UPDATE view_card SET design = 'gold' WHERE id = ?", id);
        Model.Card card = customer().card;
        retry(() -> card.stamps++);
        row("card", "stamps, design", 1, "gold");
    }

    public void aLockingRefreshWorksInEachAttempt() {
        Region region = entities.find(Region.class, id);
        retry(() -> {
            entities.refresh(region, LockModeType.PESSIMISTIC_WRITE);
            region.add(1);
        }, "UPDATE view_region SET sales = 50 WHERE id = ?");
        row("region", "sales", 51);
    }

    public void additionsToCollectionsAreSavedOnce() {
        Customer customer = customer();
        retry(() -> {
            customer.buy();
            customer.notes.add(new Model.Note());
            customer.tags.add("b" + customer.tags.size());
        });
        same(List.of(count("purchase"), count("note"), count("tag"), customer.purchases.size()), List.of(2, 2, 2, 2));
    }

    public void eachAttemptFindsTheChildrenThatTheLastOneRemoved() {
        Customer customer = customer();
        List<?> purchases = customer.purchases;
        same(purchases.size(), 1);
        retry(() -> {
            customer.points += purchases.size();
            purchases.clear();
        });
        row("customer", "points", 1);
        same(count("purchase"), 0);
    }

    public void aBlockMayHoldAProxyOrAPartOfAnEntity() {
        Region region = entities.getReference(Region.class, id);
        Model.Wallet wallet = customer().wallet;
        List<String> words = customer().words;
        retry(() -> {
            region.add(1);
            wallet.cents++;
            words.add("b");
        });
        row("region", "sales", 1);
        row("customer", "cents, words", 1, "a+b");
    }

    public void aReadOnlyEntityStaysReadOnly() {
        Customer customer = customer();
        entities.unwrap(Session.class).setReadOnly(customer, true);
        retry(() -> customer.points++);
        row("customer", "points", 0);
        same(customer.tags.size(), 1);
    }

    public void aRollbacksVersionKeepsTheOptimisticLock() {
        Stock stock = entities.find(Stock.class, id);
        local(() -> { // the database rounds both values
            stock.price = new BigDecimal("1.195");
            stock.counted = Instant.parse("2026-01-01T00:00:00.123456789Z");
        });
        same(stock.shelves.size(), 1);
        retry(() -> stock.sold += stock.shelves.merge("a", 1, Integer::sum));
        row("stock", "sold, version", 2, commitsLocally ? 6 : 2); // each undone attempt adds 1, and so does its rollback
    }

    public void aRivalsChangeOfACollectionBreaksTheOptimisticLock() {
        Stock stock = entities.find(Stock.class, id);
        same(stock.shelves.size(), 1);
        fails(OptimisticLockingFailureException.class, "", () -> retry(() -> stock.sold++,
                "UPDATE view_stock SET version = 1 WHERE id = ?", "UPDATE view_shelf SET shelves = 0 WHERE stock_id = ?"));
        row("stock", "sold", 0);
    }

    public void aRivalsUpdateBreaksTheOptimisticLock() {
        Stock stock = entities.find(Stock.class, id);
        fails(OptimisticLockingFailureException.class, "",
                () -> retry(() -> stock.sold++, "UPDATE view_stock SET sold = 5, version = 1 WHERE id = ?"));
        row("stock", "sold", 5);
    }

    public void anUpdateOfADeletedRowFails() {
        Model.Card card = customer().card;
        fails(OptimisticLockingFailureException.class, "",
                () -> retry(() -> card.stamps++, "DELETE FROM view_card WHERE id = ?"));
    }

    public void theControllersNewChildrenAreInsertedOnce() {
        Customer customer = customer();
        customer.buy();
        customer.notes.add(new Model.Note());
        customer.tags = new HashSet<>(Set.of("x", "y"));
        retry(() -> customer.tags.add("z" + customer.tags.size()));
        same(List.of(count("purchase"), count("note"), count("tag")), List.of(2, 2, 3));
    }

    public void aNewEntityAmongTheArgumentsIsInsertedOnce() {
        var customer = new Customer();
        customer.id = id + "-new";
        customer.tags = Set.of("immutable");
        customer.buy();
        var purchase = new Model.Purchase();
        purchase.customer = customer;
        service.run(customer, List.of(purchase), attempt(() -> {
            customer.points++;
            customer.buy();
            entities.persist(customer);
            entities.persist(purchase);
        }));
        id = customer.id;
        row("customer", "points", 1);
        same(List.of(count("purchase"), count("tag")), List.of(3, 1));
    }

    public void aCollectionThatCannotBeRestoredStopsTheRetry() {
        entities.find(Region.class, id).customers.clear();
        refusesToRetry("Region.customers before");
    }

    public void anAdditionDoesNotHideThatACollectionWasCleared() {
        List<Customer> customers = entities.find(Region.class, id).customers;
        customers.clear();
        customers.add(customer());
        refusesToRetry("Region.customers before");
    }

    public void aMappedArrayStopsTheRetry() {
        local(() -> entities.persist(new Model.Route()));
        refusesToRetry("Route.stops before");
    }

    public void anIdBagStopsTheRetry() {
        local(() -> entities.persist(new Model.Parcel()));
        refusesToRetry("Parcel.labels before");
    }

    public void aNewEntitysCollectionInAnEmbeddableIsReset() {
        var invoice = new Model.Invoice();
        invoice.id = id;
        service.run(invoice, null, attempt(() -> {
            invoice.charges.items.add(Treaty.xid());
            entities.persist(invoice);
        }));
        same(count("charge"), 1);
    }

    public void aValueThatTheDatabaseHasRewrittenIsNamedAsACause() {
        var invoice = new Model.Invoice();
        invoice.id = id;
        local(() -> entities.persist(invoice));
        // The type depends on whether the attempt flushes by itself.
        fails(RuntimeException.class, "has stored another value", () -> retry(() -> invoice.paid++));
        Model.Invoice loaded = entities.find(Model.Invoice.class, id);
        retry(() -> loaded.paid++);
        row("invoice", "paid, currency", 1, "EUR");
    }

    public void aHibernateWithoutThePrivateNamesRefusesARetry() {
        same(HibernateNames.probe(getClass().getClassLoader()), null);
        fails(IllegalStateException.class, "AbstractLazyInitializer.initialized",
                HibernateNames.probe(ClassLoader.getPlatformClassLoader())::restore);
    }

    public void manyEntitiesAreComparedInOneQuery() {
        local(() -> {
            for (int i = 0; i < 200; i++) {
                var region = new Region();
                region.id = id + i;
                entities.persist(region);
            }
        });
        var statistics = factory.unwrap(SessionFactory.class).getStatistics();
        statistics.clear();
        retry(() -> { });
        same(statistics.getPrepareStatementCount(), 2L);
    }

    public void eachKindOfReadRefreshesAnEntityOfTheRequest() {
        String byId = "SELECT c FROM Customer c WHERE c.id = ?1";
        List<Supplier<Object>> reads = List.of(this::customer,
                () -> entities.find(Customer.class, id, LockModeType.PESSIMISTIC_WRITE),
                () -> entities.createQuery(byId).setParameter(1, id).getSingleResult(),
                () -> entities.createQuery(byId).setParameter(1, id).setLockMode(LockModeType.PESSIMISTIC_WRITE)
                        .getResultList().get(0),
                () -> entities.createQuery(byId, Customer.class).setParameter(1, id).getResultStream().toList().get(0),
                () -> entities.createQuery("SELECT c, 1 FROM Customer c WHERE c.id = ?1", Tuple.class).setParameter(1, id)
                        .getSingleResult().get(0),
                () -> entities.createNativeQuery("SELECT * FROM view_customer WHERE id = ?1", Customer.class).setParameter(1, id)
                        .getSingleResult(),
                () -> entities.createQuery("SELECT p FROM Purchase p WHERE p.customer.id = ?1", Model.Purchase.class)
                        .setParameter(1, id).getSingleResult().customer);
        Customer customer = customer();
        for (int i = 1; i <= reads.size(); i++) {
            Supplier<Object> read = reads.get(i - 1);
            oracle.update("UPDATE view_customer SET points = ? WHERE id = ?", i, id);
            retry(() -> ((Customer) read.get()).card.stamps = customer.points);
            row("card", "stamps", i);
        }
        same(List.of(customer.purchases.size(), customer.tags.size()), List.of(1, 1));
    }

    public void aReadWithoutALocalTransactionRefreshesToo() {
        Customer customer = customer();
        oracle.update("UPDATE view_customer SET points = 5 WHERE id = ?", id);
        same(treaty.transaction("read").call(() -> customer().points), 5);
        same(customer.tags.size(), 1);
    }

    public void aLockingReadRefreshesAfterAPlainOne() {
        customer();
        treaty.transaction("pay").run(() -> {
            customer();
            oracle.update("UPDATE view_customer SET points = 5 WHERE id = ?", id);
            local(() -> entities.find(Customer.class, id, LockModeType.PESSIMISTIC_WRITE).points++);
        });
        row("customer", "points", 6);
    }

    public void aReadRefreshesALoadedCollection() {
        same(customer().tags.size(), 1);
        oracle.update("INSERT INTO view_tag (customer_id, tags) VALUES (?, 'late')", id);
        retry(() -> customer().points = customer().tags.size());
        row("customer", "points", 2);
    }

    public void aRefreshDropsNoChange() {
        customer().name = "new";
        oracle.update("UPDATE view_customer SET points = 5 WHERE id = ?", id);
        fails(OptimisticLockingFailureException.class, "unsaved change", () -> retry(this::customer));
        customer().card.stamps = 3; // the refresh cascades to the card
        oracle.update("UPDATE view_customer SET points = 6 WHERE id = ?", id);
        retry(() -> customer().points++);
        row("customer", "points", 7);
        row("card", "stamps", 3);
    }

    public void aRefreshKeepsTheOptimisticLock() {
        for (Consumer<Stock> change : List.<Consumer<Stock>>of(stock -> stock.sold++, entities::remove)) {
            entities.find(Stock.class, id);
            oracle.update("UPDATE view_stock SET sold = sold + 5, version = version + 1 WHERE id = ?", id);
            fails(OptimisticLockingFailureException.class, "@Version",
                    () -> retry(() -> change.accept(entities.find(Stock.class, id))));
        }
        entities.find(Stock.class, id);
        oracle.update("UPDATE view_stock SET sold = sold + 5, version = version + 1 WHERE id = ?", id);
        retry(() -> customer().points = entities.find(Stock.class, id).sold);
        row("customer", "points", 15);
    }

    public void anEntityWhoseRowHasGoneIsRefused() {
        entities.find(Stock.class, id);
        oracle.update("DELETE FROM view_shelf WHERE stock_id = ?", id);
        oracle.update("DELETE FROM view_stock WHERE id = ?", id);
        fails(OptimisticLockingFailureException.class, "deleted or rolled back",
                () -> retry(() -> entities.find(Stock.class, id)));
    }

    public void anOldValueBehindALazyCollectionIsRefused() {
        customer();
        Runnable copy = () -> {
            Region region = Hibernate.unproxy(entities.find(Region.class, id), Region.class);
            region.add(region.customers.get(0).points + 1);
        };
        oracle.update("UPDATE view_customer SET points = 5 WHERE id = ?", id);
        fails(OptimisticLockingFailureException.class, "lazy association", () -> retry(copy));
        row("region", "sales", 0);
        customer();
        retry(copy);
        row("region", "sales", 6);
    }

    public void anAttemptStartsWithoutTheRequestsConnectionUnlessThatHasState() {
        Supplier<Boolean> isConnected = () -> treaty.transaction("look").call(() -> entities.unwrap(SessionImplementor.class)
                .getJdbcCoordinator().getLogicalConnection().isPhysicallyConnected());
        customer();
        same(isConnected.get(), false);
        entities.createNativeQuery("SELECT lower('a function may set a tenant')").getResultList();
        same(isConnected.get(), true);
    }

    public void anAutoFlushWritesNoRolledBackValue() {
        undecidedCustomer().name = "seen";
        refuses(OptimisticLockException.class, () -> entities.createQuery("SELECT c FROM Customer c WHERE c.id = ?1",
                Customer.class).setParameter(1, id).setLockMode(LockModeType.PESSIMISTIC_WRITE).getSingleResult().points -= 30);
    }

    public void aCommitWritesNoRolledBackValueOfAnEntityThatTheBlockIgnores() {
        undecidedCustomer().name = "seen";
        refuses(OptimisticLockingFailureException.class, () -> { });
    }

    public void anArgumentIsNotWrittenWithARolledBackValue() {
        Customer customer = undecidedCustomer();
        refuses(OptimisticLockingFailureException.class, () -> customer.points -= 30);
    }

    public void aReferenceIsRefreshed() {
        undecidedCustomer();
        once(() -> entities.getReference(Customer.class, id).points -= 30);
        row("customer", "points", -30);
    }

    @SuppressWarnings({"deprecation", "removal"}) // in Hibernate 7
    public void eachReadOfHibernatesOwnApiRefreshesAnEntity() {
        String byId = "FROM Customer WHERE id = ?1";
        List<Function<Session, Object>> reads = List.of(session -> session.get(Customer.class, id),
                session -> session.get(Customer.class, id, LockMode.PESSIMISTIC_WRITE),
                session -> session.byId(Customer.class).with(CacheMode.IGNORE).loadOptional(id).orElseThrow(),
                session -> session.byMultipleIds(Customer.class).multiLoad(List.of(id)).get(0),
                session -> session.createQuery(byId, Customer.class).setParameter(1, id).uniqueResultOptional().orElseThrow(),
                session -> session.createSelectionQuery(byId, Customer.class).setParameter(1, id).getSingleResult(),
                session -> firstOfKeyedPage(session.createSelectionQuery(byId, Customer.class).setParameter(1, id)),
                session -> {
                    try (var rows = session.createSelectionQuery(byId, Customer.class).setParameter(1, id).scroll()) {
                        rows.next();
                        return rows.get();
                    }
                });
        List<Supplier<Session>> sessions = List.of(() -> entities.unwrap(Session.class), () -> (Session) entities.getDelegate());
        int points = 0;
        for (Supplier<Session> session : sessions) {
            for (Function<Session, Object> read : reads) {
                customer();
                int current = ++points;
                oracle.update("UPDATE view_customer SET points = ? WHERE id = ?", current, id);
                once(() -> same(((Customer) read.apply(session.get())).points, current));
            }
        }
    }

    public void aDetachedEntityIsNotSavedWithARolledBackValue() {
        for (boolean isReadOnly : List.of(true, false)) {
            Customer customer = readUndecided("customer SET points = 1000", () -> detachedCustomer(isReadOnly));
            customer.name = "seen";
            refuses(OptimisticLockException.class, () -> entities.merge(customer));
            refuses(OptimisticLockException.class, () -> entities.merge(customer));
        }
        Customer cleared = undecidedCustomer();
        entities.clear();
        refuses(OptimisticLockException.class, () -> entities.merge(cleared));
        Method update = ClassUtils.getMethodIfAvailable(Session.class, "update", Object.class);
        if (update != null) { // before Hibernate 7
            refuses(OptimisticLockingFailureException.class,
                    () -> ReflectionUtils.invokeMethod(update, entities.unwrap(Session.class), cleared));
        }
    }

    public void aDetachedEntityThatEqualsItsRowIsSavedAgainAndAgain() {
        Customer customer = detachedCustomer(true);
        customer.words.add("b");
        customer.wallet.cents = 5;
        retry(() -> entities.merge(customer));
        once(() -> {
            customer.points++;
            entities.merge(customer);
        });
        Customer savedOutside = detachedCustomer(false);
        savedOutside.points++;
        local(() -> entities.merge(savedOutside));
        once(() -> entities.merge(savedOutside).points++);
        row("customer", "points, cents, words", 3, 5, "a+b");
        var built = new Region(); // as from a request's body
        built.id = id;
        built.sales = 9;
        once(() -> entities.merge(built));
        row("region", "sales", 9);
    }

    /** Loads it as a servlet filter does. Spring Data's findById() is read-only there. */
    private Customer detachedCustomer(boolean isReadOnly) {
        try (EntityManager own = factory.createEntityManager()) {
            own.unwrap(Session.class).setDefaultReadOnly(isReadOnly);
            return own.find(Customer.class, id);
        }
    }

    public void aMergeWritesNoRolledBackValue() {
        Customer managed = undecidedCustomer();
        refuses(OptimisticLockingFailureException.class, () -> entities.merge(managed).name = "seen");
        Customer cleared = undecidedCustomer();
        refuses(OptimisticLockException.class, () -> {
            entities.clear();
            entities.merge(cleared);
        });
        Customer foreign = undecidedCustomer();
        var separate = new TransactionTemplate(transactions.getTransactionManager());
        separate.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
        refuses(OptimisticLockException.class, () -> separate.executeWithoutResult(status -> entities.merge(foreign)));
    }

    public void anEntityWithARolledBackValueIsNotDeleted() {
        Model.Card card = readUndecided("card SET stamps = 1000", () -> entities.find(Model.Card.class, id));
        fails(OptimisticLockingFailureException.class, "Card.stamps", () -> once(() -> entities.remove(card.customer)));
        row("card", "stamps", 0);
    }

    public void anEntityThatEqualsItsRowIsWrittenByEachRoute() {
        Customer customer = customer();
        customer.name = "seen";
        once(() -> entities.createQuery("SELECT c FROM Customer c WHERE c.id = ?1", Customer.class).setParameter(1, id)
                .setLockMode(LockModeType.PESSIMISTIC_WRITE).getSingleResult().points++);
        once(() -> customer.points++);
        once(() -> entities.getReference(Customer.class, id).points++);
        once(() -> {
            entities.clear();
            entities.merge(customer).points++;
        });
        row("customer", "name, points", "seen", 4);
        Customer last = customer();
        once(() -> entities.remove(last));
        same(oracle.queryForList("SELECT id FROM view_customer WHERE id = ?", id), List.of());
    }

    public void aValueThatTheDatabaseRewritesInTheAttemptIsNoRivalsChange() {
        oracle.update("INSERT INTO view_invoice (id, paid, tax, currency) VALUES (?, 0, 0, 'EUR')", id);
        Model.Invoice invoice = entities.find(Model.Invoice.class, id);
        once(() -> {
            invoice.currency = "nok";
            entities.flush();
            invoice.paid++;
        });
        row("invoice", "paid, currency", 1, "NOK");
    }

    public void aDynamicUpdateIsRefusedOnlyForAnOldColumnThatItWrites() {
        Region region = readUndecided("region SET sales = 1000", () -> entities.find(Region.class, id));
        fails(OptimisticLockingFailureException.class, "Region.sales", () -> once(() -> {
            region.name = "first";
            entities.flush();
            region.add(30);
        }));
        readUndecided("region SET sales = 1000", () -> entities.find(Region.class, id)).name = "seen";
        once(() -> entities.createQuery("SELECT r FROM Region r WHERE r.id = ?1", Region.class).setParameter(1, id)
                .setLockMode(LockModeType.PESSIMISTIC_WRITE).getSingleResult().add(30));
        row("region", "sales, name", 30, "seen");
    }

    public void outsideABlockADynamicUpdateOrAVersionKeepsARolledBackValueOut() {
        Region region = readUndecided("region SET sales = 1000", () -> entities.find(Region.class, id));
        local(() -> entities.merge(region).name = "seen");
        same(region.sales, 1000);
        row("region", "sales, name", 0, "seen");
        Stock stock = readUndecided("stock SET sold = 1000, version = version + 1", () -> entities.find(Stock.class, id));
        fails(OptimisticLockingFailureException.class, "", () -> local(() -> entities.merge(stock).price = BigDecimal.ONE));
        row("stock", "sold", 0);
    }

    private Customer undecidedCustomer() {
        Customer customer = readUndecided("customer SET points = 1000", this::customer);
        same(customer.points, 1000);
        return customer;
    }

    /** Reads while a rival's update is undecided, and returns when its rollback has finished. */
    private <T> T readUndecided(String update, Supplier<T> read) {
        var hasWritten = new CompletableFuture<String>();
        var wasRead = new CompletableFuture<Void>();
        CompletableFuture<Void> rival = CompletableFuture.runAsync(() -> treaty.transaction("rival").run(() -> {
            jdbc.update("UPDATE view_" + update + " WHERE id = ?", id);
            hasWritten.complete(Treaty.xid());
            wasRead.join();
            treaty.setRollbackOnly();
        }));
        CompletableFuture.anyOf(hasWritten, rival).join();
        try {
            return read.get();
        } finally {
            wasRead.complete(null);
            rival.join();
            same(treaty.rollback(hasWritten.join(), null).finished(), true);
        }
    }

    private void refuses(Class<?> type, Runnable code) {
        fails(type, "Customer.points", () -> once(code));
        row("customer", "name, points", "old", 0);
    }

    private void once(Runnable code) {
        try {
            treaty.transaction("once").run(() -> local(code));
        } catch (RollbackException | JpaSystemException e) { // HibernateTransactionManager does not translate the cause
            throw isNative && NestedExceptionUtils.getRootCause(e) instanceof OptimisticLockException cause
                    ? new OptimisticLockingFailureException(cause.getMessage()) : e;
        }
    }

    /** Runs the code in three attempts. A rival commits the statements before the last one. */
    private void retry(Runnable code, String... rival) {
        service.run(null, null, attempt(code, rival));
    }

    private void refusesToRetry(String cause) {
        fails(IllegalStateException.class, cause, () -> retry(() -> customer().points++));
        row("customer", "points", 0);
    }

    private Runnable attempt(Runnable code, String... rival) {
        var attempts = new AtomicInteger();
        return () -> {
            boolean conflicts = attempts.incrementAndGet() < 3;
            if (attempts.get() == 2) {
                String xid = Treaty.xid();
                Treaty.afterRollback(() -> {
                    same(treaty.rollback(xid, null).finished(), true);
                    List.of(rival).forEach(statement -> oracle.update(statement, id));
                });
            }
            local(() -> {
                code.run();
                if (conflicts && !commitsLocally) {
                    entities.flush();
                    throw new ConflictException("as from the database");
                }
            });
            if (conflicts) {
                throw new ConflictException("as from a callee");
            }
        };
    }

    private boolean request(Method check) throws Exception {
        local(this::insertRows);
        WebRequestInterceptor openInView;
        String own = "org.springframework.orm.hibernate5.support.OpenSessionInViewInterceptor"; // Spring 7 has only JPA's
        if (isNative && ClassUtils.isPresent(own, null)) {
            openInView = (WebRequestInterceptor) Class.forName(own).getConstructor().newInstance();
            new DirectFieldAccessor(openInView).setPropertyValue("sessionFactory", factory);
        } else {
            var ofJpa = new OpenEntityManagerInViewInterceptor();
            ofJpa.setEntityManagerFactory(factory);
            openInView = ofJpa;
        }
        var request = new ServletWebRequest(new MockHttpServletRequest());
        String name = check.getName() + (commitsLocally ? ", after a local commit" : "") + (isNative ? ", natively" : "");
        RequestContextHolder.setRequestAttributes(request);
        openInView.preHandle(request);
        try {
            check.invoke(this);
            System.out.println("ok " + name);
            return true;
        } catch (InvocationTargetException e) {
            System.out.println("FAILED " + name);
            e.getCause().printStackTrace(System.out);
            return false;
        } finally {
            openInView.afterCompletion(request, null);
            RequestContextHolder.resetRequestAttributes();
        }
    }

    private void insertRows() {
        var customer = new Customer();
        customer.id = id;
        customer.region = new Region();
        customer.region.id = id;
        customer.card = new Model.Card();
        customer.card.id = id;
        customer.card.customer = customer;
        customer.notes.add(new Model.Note());
        customer.buy();
        entities.persist(customer);
        var stock = new Stock();
        stock.id = id;
        entities.persist(stock);
    }

    private Customer customer() {
        return entities.find(Customer.class, id);
    }

    private void local(Runnable code) {
        transactions.executeWithoutResult(status -> code.run());
    }

    private void row(String table, String columns, Object... expected) {
        same(List.copyOf(oracle.queryForMap("SELECT " + columns + " FROM view_" + table + " WHERE id = ?", id).values()),
                List.of(expected));
    }

    private int count(String table) {
        return oracle.queryForObject("SELECT count(*) FROM view_" + table + " WHERE customer_id = ?", Integer.class, id);
    }

    static void fails(Class<?> type, String text, Runnable code) {
        try {
            code.run();
        } catch (RuntimeException e) {
            if (type.isInstance(e) && e.getMessage().contains(text)) {
                return;
            }
            throw e;
        }
        throw new AssertionError("expected " + type.getName());
    }

    static void same(Object got, Object expected) {
        if (!Objects.equals(got, expected)) {
            throw new AssertionError("got " + got + ", expected " + expected);
        }
    }
}

package defaults;

import com.zaxxer.hikari.HikariDataSource;
import io.micrometer.core.instrument.MeterRegistry;
import jakarta.persistence.EntityManager;
import jakarta.persistence.LockModeType;
import java.io.EOFException;
import java.io.StringReader;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.function.Supplier;
import java.util.logging.Level;
import java.util.logging.Logger;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.hibernate.SessionFactory;
import org.postgresql.PGConnection;
import org.springframework.context.ApplicationContext;
import org.springframework.core.io.buffer.DataBuffer;
import org.springframework.dao.CannotAcquireLockException;
import org.springframework.http.MediaType;
import org.springframework.http.client.BufferingClientHttpRequestFactory;
import org.springframework.http.client.ClientHttpRequestFactory;
import org.springframework.http.client.SimpleClientHttpRequestFactory;
import org.springframework.jdbc.core.ConnectionCallback;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.util.ClassUtils;
import org.springframework.web.client.HttpServerErrorException;
import org.springframework.web.client.RestClient;
import org.springframework.web.client.RestClientException;
import org.springframework.web.client.RestTemplate;
import org.springframework.web.reactive.function.client.WebClient;
import reactor.core.publisher.Mono;
import service.Pools;
import spec.CachedItems;
import treaty.Action;
import treaty.Barrier;
import treaty.ConflictException;
import treaty.Once;
import treaty.RolledBackException;
import treaty.Treaty;
import treaty.jdbc.Hook;
import treaty.spring.internal.jpa.RequestSessions;

/** Each public method is a check of a Spring default. The oracle reads the tables on a connection without Treaty. */
final class Checks {
    private static final long LIMIT_S = 60;
    /** This application under another name. */
    static final String UNLISTED = App.URL.replace("127.0.0.1", "localhost");

    private final ApplicationContext context;
    private final JdbcTemplate oracle;
    private final Treaty treaty;
    private final Work work;
    private final JdbcTemplate db;
    private final EntityManager entities;
    private final RestClient http;
    private final WebClient web;
    private final boolean postgres;
    /** Starts the ids of the running check's rows. */
    private String prefix;

    static final class Declined extends Exception {
        private static final long serialVersionUID = 1L;
    }

    Checks(ApplicationContext context, HikariDataSource oracle) {
        this.context = context;
        this.oracle = new JdbcTemplate(oracle);
        this.treaty = context.getBean(Treaty.class);
        this.work = context.getBean(Work.class);
        this.db = context.getBean(JdbcTemplate.class);
        this.entities = context.getBean(EntityManager.class);
        this.http = context.getBean(RestClient.Builder.class).build();
        this.web = context.getBean(WebClient.Builder.class).build();
        this.postgres = oracle.getJdbcUrl().startsWith("jdbc:postgresql");
    }

    /** Returns the names of the checks that have failed. */
    List<String> runAll() throws IllegalAccessException {
        List<String> failed = new ArrayList<>();
        List<Method> checks = Arrays.stream(Checks.class.getDeclaredMethods())
                .filter(method -> Modifier.isPublic(method.getModifiers()))
                .sorted(Comparator.comparing(Method::getName)).toList();
        for (Method check : checks) {
            prefix = App.RUN + checks.indexOf(check) + "-";
            try {
                check.invoke(this);
                System.out.println("ok " + check.getName());
            } catch (InvocationTargetException e) {
                System.out.println("FAILED " + check.getName());
                e.getCause().printStackTrace(System.out);
                failed.add(check.getName());
            }
        }
        return failed;
    }

    public void flywayWritesOutsideAtStartup() {
        prefix = App.RUN + "fly";
        rows("way=0");
    }

    public void aScheduledJobWritesOutside() throws Exception {
        prefix = App.RUN + "job-";
        Work.MARKED_JOB.get(LIMIT_S, TimeUnit.SECONDS);
        same(Work.UNMARKED_JOB.get(LIMIT_S, TimeUnit.SECONDS), null);
        rows("marked=0", "unmarked=0");
    }

    public void openInViewKeepsNoXidOnItsConnection() {
        oracle.update("INSERT INTO items VALUES (?, 5)", prefix + "a");
        visit(() -> {
            entities.find(Item.class, prefix + "none"); // takes the request's connection
            declined(() -> work.increment(prefix + "a"));
            work.local(() -> entities.persist(new Item(prefix + "outside")));
            work.global(() -> work.local(() -> entities.persist(new Item(prefix + "kept"))));
        });
        rows("a=5", "kept=0", "outside=0");
    }

    public void openInViewDoesNotRetryWithEntitiesThatWereRolledBack() {
        oracle.update("INSERT INTO items VALUES (?, 5)", prefix + "a");
        var attempts = new AtomicInteger();
        visit(() -> work.global(() -> {
            work.increment(prefix + "a");
            if (attempts.incrementAndGet() == 1) {
                throw new ConflictException("as from a callee");
            }
        }));
        rows("a=6");
    }

    public void openInViewQueuesWithoutItsConnectionUnlessThatHasState() throws Exception {
        oracle.update("INSERT INTO items VALUES (?, 0)", prefix + "a");
        same(warnings(() -> same(retriesWithAConnection("SELECT n FROM items WHERE id = 'user'"), false)), List.of());
        List<String> warnings = warnings(() -> {
            same(retriesWithAConnection("SELECT lower('a function may set a tenant')"), true);
            same(retriesWithAConnection("SELECT " + (postgres ? "set_config('app.tenant', id, false)" : "get_lock(id, 0)")
                    + " FROM items WHERE id = 'user'"), true);
        });
        same(warnings.stream().filter(text -> text.contains("open-in-view=false")).count(), 1L);
        rows("a=6");
    }

    /** A request runs the query, and then meets a held row. The pool tells what its next attempt has come with. */
    private boolean retriesWithAConnection(String query) throws Exception {
        var pool = context.getBean(HikariDataSource.class).getHikariPoolMXBean();
        var conflicted = new CompletableFuture<Void>();
        var active = new AtomicInteger();
        treaty.transaction("holder").call(() -> {
            work.increment(prefix + "a");
            var rival = CompletableFuture.runAsync(() -> visit(() -> {
                entities.createNativeQuery(query).getResultList();
                treaty.transaction("rival").attempts(10).run(() -> {
                    active.set(pool.getActiveConnections());
                    Treaty.afterRollback(() -> conflicted.complete(null));
                    work.increment(prefix + "a");
                });
            }));
            conflicted.get(LIMIT_S, TimeUnit.SECONDS);
            return rival;
        }).get(LIMIT_S, TimeUnit.SECONDS);
        return active.get() > 0;
    }

    public void aConflictWithOneAttemptKeepsItsCauseAndNamesAttempts() {
        var conflict = new CannotAcquireLockException("held", new SQLException("held", "40001"));
        var declined = new Declined();
        for (Exception thrown : List.of(conflict, conflict, declined)) {
            try {
                work.keyed("bare", () -> {
                    throw thrown;
                });
            } catch (Exception caught) {
                same(caught instanceof ConflictException ? caught.getCause() : caught, thrown);
                same(Stream.of(caught.getSuppressed()).map(note -> note.getMessage().contains("@GlobalTransaction(attempts = "))
                        .toList(), thrown == conflict ? List.of(true) : List.of());
            }
        }
    }

    public void openInViewLosesNoChangeOfAnEntityThatARetryHasDetached() {
        oracle.update("INSERT INTO items VALUES (?, 5)", prefix + "a");
        visit(() -> runTwiceOnALoadedItem(item -> item.n++));
        rows("a=6");
        visit(() -> runTwiceOnALoadedItem(item -> item.n = 5));
        rows("a=5");
        visit(() -> runTwiceOnALoadedItem(item -> work.increment(item.id)));
        visit(() -> runTwiceOnALoadedItem(item -> {
            item.n += 10;
            entities.merge(item);
        }));
        rows("a=16");
    }

    private void runTwiceOnALoadedItem(Consumer<Item> change) throws Exception {
        Item item = entities.find(Item.class, prefix + "a");
        var attempts = new AtomicInteger();
        treaty.transaction("twice").attempts(10).run(() -> {
            work.local(() -> change.accept(item));
            if (attempts.incrementAndGet() == 1) {
                throw new ConflictException("as from a callee");
            }
        });
    }

    /** Runs the action in a buyer's request. */
    private void visit(Action<Exception> action) {
        Treaty.outside(() -> post("/public", action));
    }

    public void transactionalOnTheSameMethodCommitsFirstAndInEachAttempt() throws Exception {
        var attempts = new AtomicInteger();
        work.both(() -> {
            entities.persist(new Item(prefix + "attempt" + attempts.incrementAndGet()));
            if (attempts.get() == 1) {
                throw new ConflictException("as from a callee");
            }
        });
        // Spring commits locally after a checked exception.
        fails(Declined.class, () -> work.both(() -> {
            entities.persist(new Item(prefix + "undone"));
            throw new Declined();
        }));
        rows("attempt2=0");
    }

    public void aLateFlushThatFailsUndoesTheCallee() {
        oracle.update("INSERT INTO items VALUES (?, 5)", prefix + "taken");
        fails(SQLException.class, () -> work.both(() -> {
            entities.persist(new Item(prefix + "taken"));
            post("/joins", () -> work.insert(prefix + "callee"));
        }));
        rows("taken=5");
    }

    public void aGlobalTransactionCannotBeginInsideALocalOne() {
        fails(IllegalTransactionStateException.class,
                () -> work.local(() -> work.global(() -> entities.persist(new Item(prefix + "a")))));
        rows();
    }

    public void aBlockRunsInAListenerOfACommittedLocalTransaction() throws Exception {
        for (String place : List.of("job", "request")) {
            var event = new Listeners.Placed(() -> {
                work.both(() -> entities.persist(new Item(prefix + place + "-paid")));
                declined(() -> work.local(() -> entities.persist(new Item(prefix + "undone"))));
                fails(IllegalTransactionStateException.class, () -> work.newLocal(() -> work.global(() -> { })));
                work.local(() -> entities.find(Item.class, prefix + place)); // it joins the committed one
                work.global(() -> work.insert(prefix + place + "-sent"));
            }, new CompletableFuture<>());
            Action<Exception> order = () -> work.local(() -> {
                entities.persist(new Item(prefix + place));
                context.publishEvent(event);
            });
            if (place.equals("job")) {
                Treaty.outside(order);
            } else {
                visit(order); // with open-in-view
            }
            event.done().get(LIMIT_S, TimeUnit.SECONDS);
        }
        fails(IllegalTransactionStateException.class, () -> work.local(() -> work.global(() -> { })));
        rows("job-paid=0", "job-sent=0", "job=0", "request-paid=0", "request-sent=0", "request=0");
    }

    /** A callee's setRollbackOnly() rolls the transaction back at once, so the caller's local commit fails. */
    public void anIgnoredDeclineNamesItsCallDespiteJpa() {
        for (boolean atOnce : List.of(false, true)) {
            Throwable error = errorOf(() -> work.both(() -> {
                entities.persist(new Item(prefix + "order"));
                entities.flush();
                same(post("/joins", () -> {
                    if (atOnce) {
                        treaty.setRollbackOnly();
                    }
                    throw new ArithmeticException("too low");
                }), "too low");
            }));
            if (!(error instanceof RolledBackException) || !error.getMessage().contains("/joins was declined")) {
                throw new AssertionError("the error does not name the decline", error);
            }
        }
        rows();
    }

    public void aFailedFutureRollsBack() {
        fails(Declined.class, () -> work.failedFuture(prefix + "a"));
        rows();
    }

    public void theAnnotationsOptionsReachTheCoordinator() throws Exception {
        String token = Files.readString(Path.of(System.getenv("TREATY_TOKEN_FILE"))).strip();
        work.keyed(prefix, () -> {
            Map<?, ?> found = http.get().uri(System.getenv("TREATY_COORDINATOR_URL") + "/api/v1/transactions/" + Treaty.xid())
                    .header("Authorization", "Bearer " + token).retrieve().body(Map.class);
            same(Stream.of("name", "business_key", "timeout_ms").map(found::get).toList(),
                    List.of("work", "key-" + prefix, 45_000));
        });
    }

    public void aRefusalReachesTheCallerAndHikariKeepsTheConnection() throws Exception {
        refused(() -> work.both(() -> {
            work.insert(prefix + "a");
            db.execute("TRUNCATE TABLE scratch");
        }));
        work.global(() -> {
            try (Connection connection = db.getDataSource().getConnection();
                    Statement statement = connection.createStatement()) {
                connection.setAutoCommit(false);
                refused(() -> statement.execute("TRUNCATE TABLE scratch"));
                connection.rollback();
                statement.execute("INSERT INTO items (id) VALUES ('" + prefix + "b')");
                connection.setAutoCommit(true); // commits
            }
        });
        rows("b=0");
    }

    public void theApplicationsOwnHooksAndMetricsStay() throws Exception {
        int before = App.ADJUDICATED.get();
        fails(SQLException.class, () -> db.execute("SELECT missing FROM items"));
        // HikariCP 5 asks only about an error that would close the connection.
        same(App.ADJUDICATED.get() > before, ClassUtils.hasMethod(HikariDataSource.class, "getExceptionOverride"));
        same(context.getBean(MeterRegistry.class).get("hikaricp.connections.max").gauge().value(), 10.0);
        same(context.getBean(MeterRegistry.class).get("jdbc.connections.max").gauge().value(), 10.0);
        App.TENANT.set("acme");
        work.global(() -> {
            work.awaited(() -> work.insert(prefix + App.TENANT.get())).get();
            same(post("/joins", () -> { }), "filtered yes");
        });
        rows("acme=0");
    }

    public void batchesAndOtherJdbcCallsJoin() throws Exception {
        Action<Exception> calls = () -> {
            String insert = "INSERT INTO items (id) VALUES (?)";
            db.batchUpdate(insert, List.of(new Object[] {prefix + "a"}, new Object[] {prefix + "b"}));
            work.local(() -> db.batchUpdate(insert, List.of(new Object[] {prefix + "c"}, new Object[] {prefix + "d"})));
            db.batchUpdate("UPDATE items SET n = 1 WHERE id = '" + prefix + "a'",
                    "DELETE FROM items WHERE id = '" + prefix + "b'");
            try (Connection connection = db.getDataSource().getConnection();
                    PreparedStatement statement = connection.prepareStatement(insert);
                    Statement query = statement.getConnection()
                            .createStatement(ResultSet.TYPE_FORWARD_ONLY, ResultSet.CONCUR_UPDATABLE)) {
                statement.setString(1, prefix + "e");
                statement.execute();
                ResultSet row = query.executeQuery("SELECT id, n FROM items WHERE id = '" + prefix + "old'");
                row.next();
                row.updateInt("n", 7);
                row.updateRow();
            }
            rows("a=1", "c=0", "d=0", "e=0", "old=7");
        };
        oracle.update("INSERT INTO items VALUES (?, 5)", prefix + "old");
        declined(calls);
        rows("old=5");
        work.global(calls);
        rows("a=1", "c=0", "d=0", "e=0", "old=7");
    }

    public void anAwaitedAsyncWriteJoins() throws Exception {
        declined(() -> work.awaited(() -> work.insert(prefix + "undone")).get());
        work.global(() -> work.awaited(() -> work.insert(prefix + "kept")).get());
        rows("kept=0");
    }

    public void theCommitWaitsForAnUnawaitedAsyncWrite() throws Exception {
        long began = System.nanoTime();
        try {
            work.global(() -> work.unawaited(() -> {
                Thread.sleep(200);
                work.insert(prefix + "late");
            }));
            rows("late=0");
        } catch (RolledBackException e) { // a slow machine may exhaust the wait
            same(System.nanoTime() - began > TimeUnit.SECONDS.toNanos(2), true);
            rows();
        }
    }

    public void anUnawaitedAsyncWriteThatIsTooLateIsRefusedAndNothingCommits() throws Exception {
        var ended = new CountDownLatch(1);
        var outcome = new CompletableFuture<Throwable>();
        fails(RolledBackException.class, () -> work.global(() -> {
            work.insert(prefix + "a");
            work.unawaited(() -> {
                ended.await();
                outcome.complete(errorOf(() -> work.insert(prefix + "late")));
            });
        }));
        ended.countDown();
        same(has(outcome.get(LIMIT_S, TimeUnit.SECONDS), SQLException.class::isInstance), true);
        rows();
    }

    public void aVoidAsyncMethodThatFailsRollsBack() {
        fails(RolledBackException.class, () -> work.global(() -> {
            work.insert(prefix + "a");
            work.unawaited(() -> {
                throw new Declined();
            });
            Thread.sleep(100); // it fails before the block ends
        }));
        rows();
    }

    public void anAsyncMethodThatIsOutsideHoldsNothingUp() throws Exception {
        var steps = new CyclicBarrier(2);
        work.global(() -> {
            work.independent(() -> {
                steps.await();
                steps.await();
                work.insert(prefix + "mail");
                steps.await();
            });
            steps.await(LIMIT_S, TimeUnit.SECONDS);
        });
        steps.await(LIMIT_S, TimeUnit.SECONDS);
        steps.await(LIMIT_S, TimeUnit.SECONDS);
        rows("mail=0");
    }

    public void aCompletableFutureIsRefusedUnlessItsExecutorIsWrapped() throws Exception {
        refused(() -> work.global(() -> CompletableFuture.runAsync(() -> work.insert(prefix + "a")).join()));
        refusedUnlessWrapped(ForkJoinPool.commonPool());
    }

    public void aParallelStreamIsRefused() {
        var together = new CyclicBarrier(2);
        var done = new CountDownLatch(2);
        refused(() -> work.global(() -> {
            try {
                Stream.of("a", "b").parallel().forEach(id -> {
                    same(errorOf(() -> together.await(LIMIT_S, TimeUnit.SECONDS)), null); // so there are two threads
                    try {
                        work.insert(prefix + id);
                    } finally {
                        done.countDown();
                    }
                });
            } finally {
                done.await();
            }
        }));
        rows();
    }

    /** With spring.threads.virtual.enabled, the other checks' requests and tasks use them too. */
    public void aNewThreadOfTheConfiguredKindIsRefusedUnlessItsExecutorIsWrapped() throws Exception {
        boolean virtual = context.getEnvironment().getProperty("spring.threads.virtual.enabled", Boolean.class, false);
        try (ExecutorService threads = virtual ? Executors.newVirtualThreadPerTaskExecutor() : Executors.newCachedThreadPool()) {
            refusedUnlessWrapped(threads);
        }
        visit(() -> same(Thread.currentThread().isVirtual(), virtual));
    }

    private void refusedUnlessWrapped(Executor executor) throws Exception {
        Executor wrapped = Treaty.wrapExecutor(executor);
        refused(() -> work.global(() -> CompletableFuture.runAsync(() -> work.insert(prefix + "a"), executor).join()));
        declined(() -> CompletableFuture.runAsync(() -> work.insert(prefix + "undone"), wrapped).join());
        work.global(() -> CompletableFuture.runAsync(() -> work.insert(prefix + "kept"), wrapped).join());
        rows("kept=0");
    }

    public void noWriteEscapesEvenIfNothingElseIsStrict() {
        // These roles are not strict, and on MySQL a failure to set the xid must not let the statement run.
        try (HikariDataSource pool = Pools.of(postgres ? "POSTGRESQL_ADMIN_URL" : "MYSQL_URL", 1)) {
            var lax = new JdbcTemplate(treaty.hook(pool));
            Supplier<List<String>> stored = () -> new JdbcTemplate(pool)
                    .queryForList("SELECT id FROM items WHERE id LIKE ?", String.class, prefix + "%");
            fails(SQLException.class, () -> lax.update("INSERT INTO items (id) VALUES (?)", prefix + "a"));
            if (postgres) {
                refused(() -> lax.execute("SELECT put('" + prefix + "b')"));
                refused(() -> work.global(() -> copy(lax, true, "wait")));
                refused(() -> work.global(() -> copy(lax, false, "wait")));
                declined(() -> {
                    copy(lax, false, "undecided");
                    same(stored.get(), List.of(prefix + "copied"));
                });
            }
            same(stored.get(), List.of());
        }
    }

    /** Writes through the driver's own connection. */
    private void copy(JdbcTemplate hooked, boolean autocommit, String reads) throws Exception {
        try (Connection connection = hooked.getDataSource().getConnection()) {
            connection.setAutoCommit(autocommit);
            if (reads.equals("undecided")) {
                try (var statement = connection.createStatement()) {
                    statement.execute("SET LOCAL treaty.reads = 'undecided'");
                }
            }
            connection.unwrap(PGConnection.class).getCopyAPI()
                    .copyIn("COPY items (id) FROM STDIN", new StringReader(prefix + "copied\n"));
            connection.setAutoCommit(true);
        }
    }

    @SuppressWarnings("removal") // RestTemplate, in Boot 4
    public void eachHttpClientRetriesAfterItsCalleesConflict() throws Exception {
        List<Consumer<URI>> clients = new ArrayList<>(List.of(url -> http.post().uri(url).retrieve().toBodilessEntity(),
                url -> context.getBean(RestTemplate.class).postForObject(url, null, String.class),
                context.getBean(App.Self.class)::post,
                url -> web.post().uri(url).retrieve().toBodilessEntity().block(),
                url -> web.post().uri(url).exchangeToMono(response -> response.bodyToMono(String.class)
                        .filter(body -> response.statusCode().is2xxSuccessful()).single()).block(),
                url -> context.getBean(WebClient.class).post().uri(url).retrieve().bodyToMono(Void.class).block()));
        clients.addAll(Interfaces.clients(context));
        var calls = new AtomicInteger();
        for (Consumer<URI> client : clients) {
            work.global(() -> client.accept(URI.create(Routes.url("/joins", () -> {
                work.insert(prefix + calls.incrementAndGet());
                if (calls.get() % 2 == 1) {
                    throw new ConflictException("as from the database");
                }
            }))));
        }
        rows(IntStream.rangeClosed(1, clients.size()).mapToObj(i -> 2 * i + "=0").sorted().toArray(String[]::new));
    }

    public void aWebClientCallThatStartsOnAnotherThreadJoins() throws Exception {
        var calls = new AtomicInteger();
        Mono<String> call = webPost("/joins", () -> work.insert(prefix + calls.incrementAndGet()));
        Mono<String> chain = call.then(Mono.delay(Duration.ofMillis(1))).then(call);
        declined(chain::block);
        work.global(chain::block);
        rows("3=0", "4=0");
    }

    public void aWebClientCallIsWorkUntilItsBodyEnds() throws Exception {
        var ended = new CountDownLatch(1);
        fails(RolledBackException.class, () -> work.global(() -> {
            work.insert(prefix + "unawaited");
            webPost("/joins", ended::await).onErrorComplete().subscribe();
        }));
        ended.countDown();
        var left = new CountDownLatch(1);
        fails(RolledBackException.class, () -> work.global(() -> {
            work.insert(prefix + "cut");
            web.post().uri(Routes.url("/stream", () -> work.unawaited(() -> {
                left.await();
                throw new Declined();
            }))).retrieve().bodyToFlux(DataBuffer.class).blockFirst();
            left.countDown();
        }));
        rows();
    }

    /** Before Spring Boot 3.5, it follows no redirects with the JDK's client. */
    private boolean webClientFollows() {
        return context.containsBean("clientHttpConnectorBuilder");
    }

    public void aRestClientTakesTheXidOnlyToListedOriginsAfterARedirect() throws Exception {
        List<RestClient> clients = new ArrayList<>(List.of(http));
        if (!context.containsBean("clientHttpRequestFactoryBuilder")) { // before Spring Boot 3.4
            for (String kind : List.of("Simple", "HttpComponents", "Jetty", "OkHttp3")) {
                var factory = (ClientHttpRequestFactory) Class.forName("org.springframework.http.client." + kind
                        + "ClientHttpRequestFactory").getConstructor().newInstance();
                clients.add(http.mutate().requestFactory(factory).build());
            }
            var buffering = new BufferingClientHttpRequestFactory(new SimpleClientHttpRequestFactory());
            clients.add(http.mutate().requestFactory(buffering).build());
        }
        for (RestClient client : clients) {
            work.global(() -> Map.of(App.URL, "GET null " + Treaty.xid() + " key", UNLISTED, "GET null null null")
                    .forEach((origin, echo) -> same(client.get().uri(App.URL + "/redirect?status=302&to=" + origin + "/echo")
                            .header("Authorization", "key").retrieve().body(String.class), echo)));
        }
    }

    public void aWebClientTakesTheXidOnlyToListedOriginsAfterARedirect() throws Exception {
        work.global(() -> {
            String own = App.URL + "/echo";
            String other = UNLISTED + "/echo";
            Map.of("307&to=" + own, "POST text " + Treaty.xid() + " key",
                    "303&to=" + own, "GET null " + Treaty.xid() + " key", "302&to=" + other, "GET null null null")
                    .forEach((query, echo) -> same(web.post().uri(App.URL + "/redirect?status=" + query)
                            .header("Authorization", "key").bodyValue("text").retrieve().bodyToMono(String.class).block(),
                            webClientFollows() ? echo : null));
        });
    }

    public void aWriteToAnUnlistedOriginIsRefusedAlsoAfterARedirect() throws Exception {
        for (String url : List.of(UNLISTED + "/echo", App.URL + "/redirect?status=307&to=" + UNLISTED + "/echo")
                .subList(0, webClientFollows() ? 2 : 1)) {
            Predicate<Throwable> namesTheFix = error -> error.toString().contains("Add " + UNLISTED + " to treaty.origins");
            expect("a rollback", () -> work.global(() -> expect("a refusal",
                    () -> web.post().uri(url).bodyValue("text").retrieve().toBodilessEntity().block(), namesTheFix)),
                    namesTheFix);
        }
    }

    public void aWriteOfAnEntityInTheSecondLevelCacheIsRefused() throws Exception {
        oracle.update("INSERT INTO items VALUES (?, 100)", prefix + "a");
        try (SessionFactory factory = CachedItems.factory(db.getDataSource())) {
            RequestSessions.listenTo(factory);
            expect("a refusal", () -> work.global(() -> factory.inTransaction(
                    session -> session.find(CachedItems.Item.class, prefix + "a").n -= 30)),
                    error -> error.toString().contains("second-level cache"));
            Treaty.outside(() -> factory.inTransaction(session -> session.find(CachedItems.Item.class, prefix + "a").n += 5));
        }
        rows("a=105");
    }

    public void aTransactionalListenerWaitsForTheGlobalOutcome() throws Exception {
        var committed = new Listeners.Ordered();
        var undone = new Listeners.Ordered();
        var withoutLocal = new Listeners.Ordered();
        work.global(() -> {
            work.local(() -> context.publishEvent(committed));
            fails(IllegalStateException.class, () -> work.local(() -> {
                context.publishEvent(undone);
                throw new IllegalStateException();
            }));
            context.publishEvent(withoutLocal);
            same(List.of(committed.seen(), undone.seen()), List.of(List.of("before inside"), List.of()));
        });
        same(committed.seen(), List.of("before inside", "commit", "completion"));
        same(undone.seen(), List.of("rollback", "completion"));
        same(withoutLocal.seen(), List.of("commit", "completion"));
        var declined = new Listeners.Ordered();
        declined(() -> work.local(() -> context.publishEvent(declined)));
        same(declined.seen(), List.of("before inside", "rollback", "completion"));
    }

    public void aTransactionalListenerRunsAtTheLocalCommitElsewhereAndIsRefusedInACallee() throws Exception {
        var outside = new Listeners.Ordered();
        work.local(() -> context.publishEvent(outside));
        same(outside.seen(), List.of("before", "commit", "completion"));
        var joined = new Listeners.Ordered();
        fails(HttpServerErrorException.class,
                () -> work.global(() -> post("/joins", () -> work.local(() -> context.publishEvent(joined)))));
        same(joined.seen().contains("commit inside"), false);
    }

    public void anAsyncTransactionalListenerRunsOutsideAndHoldsNothingUp() throws Exception {
        var returned = new CountDownLatch(1);
        var lost = new Listeners.Mailed(() -> work.insert(prefix + "lost"), new CompletableFuture<>());
        var sent = new Listeners.Mailed(() -> {
            returned.await();
            work.insert(prefix + "mail");
        }, new CompletableFuture<>());
        declined(() -> work.local(() -> context.publishEvent(lost)));
        work.both(() -> context.publishEvent(sent));
        returned.countDown();
        sent.done().get(LIMIT_S, TimeUnit.SECONDS);
        rows("mail=0");
    }

    public void aRouteAnswers500IfItsUnawaitedTaskFails() {
        fails(HttpServerErrorException.class, () -> work.global(() -> post("/joins", () -> {
            work.insert(prefix + "a");
            work.unawaited(() -> {
                Thread.sleep(100);
                work.insert(prefix + "a");
            });
        })));
        rows();
    }

    /** Spring MVC takes this cause for a client that has gone, and would leave the status at 200. */
    public void aRouteThatLosesAConnectionDoesNotAnswer200() {
        fails(HttpServerErrorException.class, () -> work.global(() -> {
            work.insert(prefix + "order");
            post("/joins", () -> {
                throw new IllegalStateException(new SQLException("link failure", "08S01", new EOFException()));
            });
        }));
        rows();
    }

    public void aStreamIsCutIfItsTaskFailsAndNothingCommits() {
        fails(RolledBackException.class, () -> work.global(() -> {
            work.insert(prefix + "a");
            fails(RestClientException.class, () -> post("/stream", () -> work.unawaited(() -> {
                throw new Declined();
            })));
        }));
        rows();
    }

    public void anAsynchronousRouteJoins() throws Exception {
        declined(() -> post("/callable", () -> work.insert(prefix + "undone")));
        work.global(() -> same(post("/callable", () -> work.insert(prefix + "kept")), "later"));
        rows("kept=0");
    }

    public void aFormIsAppliedOnce() throws Exception {
        context.getBean(Once.class).createTable();
        work.global(() -> {
            for (int i = 0; i < 2; i++) {
                same(http.post().uri(Routes.url("/form", () -> work.insert(prefix + "a")))
                        .header("Idempotency-Key", "k").contentType(MediaType.APPLICATION_FORM_URLENCODED)
                        .body("text=%C3%A4").retrieve().body(String.class), "\u00e4");
            }
        });
        rows("a=0");
    }

    public void aPurgeDeletesOnlyOldRows() {
        context.getBean(Once.class).createTable();
        long now = System.currentTimeMillis() / 1000;
        for (String age : List.of("old", "new")) {
            oracle.update("INSERT INTO treaty_calls VALUES (?, '', '', '', ?)", prefix + age, age.equals("old") ? 1 : now);
            oracle.update("INSERT INTO barrier (gid, create_time) VALUES (?, "
                    + (age.equals("old") ? "'2001-01-01'" : "now()") + ")", prefix + age);
        }
        same(context.getBean(Once.class).purge(Duration.ofDays(7)), 1);
        same(context.getBean(Barrier.class).purge(Duration.ofDays(7)), 1);
        same(oracle.queryForList("SELECT id FROM treaty_calls WHERE id LIKE ?", String.class, prefix + "%"),
                List.of(prefix + "new"));
        same(oracle.queryForList("SELECT gid FROM barrier WHERE gid LIKE ?", String.class, prefix + "%"),
                List.of(prefix + "new"));
    }

    public void aLockingReadUnderCaptureGetsNoUndecidedRow() throws Exception {
        if (!postgres || oracle.queryForObject("SELECT to_regnamespace('treaty_at') IS NULL", Boolean.class)) {
            return;
        }
        oracle.update("INSERT INTO items SELECT ? || i, i FROM generate_series(1, 5) i", prefix);
        List<Integer> seen = new ArrayList<>();
        List<Action<Exception>> readers = new ArrayList<>();
        readers.add(() -> seen.add(entities.find(Item.class, prefix + "5", LockModeType.PESSIMISTIC_WRITE).n));
        for (int fetchSize : List.of(0, 1, 2)) {
            readers.add(() -> db.execute((ConnectionCallback<Object>) connection -> lockAll(connection, fetchSize, seen)));
        }
        declined(() -> {
            db.update("UPDATE items SET n = 1000 WHERE id = ?", prefix + "5");
            for (String reads : List.of("wait", "undecided")) {
                for (Action<Exception> read : readers) {
                    expect("a conflict", () -> treaty.transaction("rival").requiresNew(true).run(() -> work.local(() -> {
                        db.execute("SET LOCAL treaty.lock_wait = '1ms'");
                        db.execute("SET LOCAL treaty.reads = '" + reads + "'");
                        read.run();
                    })), error -> error instanceof SQLException e && "40001".equals(e.getSQLState()));
                }
                same(seen, reads.equals("wait") ? List.of() : List.of(1, 2, 3, 4, 1, 2, 3, 4));
            }
        });
        seen.clear();
        for (Action<Exception> read : readers) {
            work.global(() -> work.local(read));
        }
        same(seen, List.of(5, 1, 2, 3, 4, 5, 1, 2, 3, 4, 5, 1, 2, 3, 4, 5));
    }

    public void outsideCodeControlsItsOwnTransactionsOnlyWithTheExtension() throws Exception {
        if (!postgres) {
            return;
        }
        try (HikariDataSource admin = Pools.of("POSTGRESQL_ADMIN_URL", 1)) {
            var hooked = new JdbcTemplate(new Hook(null, true).wrap(admin));
            String text = "BEGIN; DELETE FROM items WHERE id = '" + prefix + "'; COMMIT";
            if (hooked.queryForObject("SELECT treaty_at.is_native()", Boolean.class)) {
                Treaty.outside(() -> hooked.execute(text));
            } else {
                expect("a refusal", () -> Treaty.outside(() -> hooked.execute(text)),
                        error -> error.getMessage().contains("controls its own transactions"));
            }
        }
    }

    public void aDriverWithOtherInternalsIsRefused() throws Exception {
        if (!postgres) {
            return;
        }
        try (HikariDataSource admin = Pools.of("POSTGRESQL_ADMIN_URL", 1)) {
            var renamed = new JdbcTemplate(
                    RenamedDriver.hooked("getTransactionState", admin.getJdbcUrl() + "?user=" + admin.getUsername()));
            expect("a refusal", () -> renamed.execute("SELECT 1"), error -> isRefusal(error)
                    && error.getMessage().startsWith("Treaty does not support PostgreSQL JDBC Driver 42."));
        }
    }

    /** Reads whatever it can get, also after an error. */
    private Object lockAll(Connection connection, int fetchSize, List<Integer> seen) throws SQLException {
        try (PreparedStatement statement = connection.prepareStatement(
                "SELECT n FROM items WHERE id LIKE '" + prefix + "%' ORDER BY n FOR UPDATE")) {
            statement.setFetchSize(fetchSize);
            try {
                statement.execute();
                while (statement.getResultSet().next()) {
                    seen.add(statement.getResultSet().getInt(1));
                }
                return null;
            } catch (SQLException e) {
                errorOf(() -> seen.add(statement.getResultSet().getInt(1)));
                errorOf(() -> seen.add(statement.getResultSet().next() ? -1 : -2));
                throw e;
            }
        }
    }

    public void jpaWorksBehindTheBarrier() {
        treaty.transaction("tcc").commitWait(Duration.ofSeconds(LIMIT_S))
                .run(() -> treaty.tcc(App.URL + "/tcc").data(prefix + "a").call());
        oracle.update("INSERT INTO items VALUES (?, 5)", prefix + "b-try");
        fails(RolledBackException.class, () -> work.global(() -> treaty.tcc(App.URL + "/tcc").data(prefix + "b").call()));
        rows("a-confirm=0", "a-try=0", "b-try=5");
    }

    private String post(String route, Action<Exception> code) {
        return http.post().uri(Routes.url(route, code)).retrieve().body(String.class);
    }

    private Mono<String> webPost(String route, Action<Exception> code) {
        return web.post().uri(Routes.url(route, code)).retrieve().bodyToMono(String.class);
    }

    /** Returns what the package logs while the code runs. */
    private static List<String> warnings(Action<Exception> code) throws Exception {
        List<String> texts = new CopyOnWriteArrayList<>();
        Logger log = Logger.getLogger("treaty");
        log.setLevel(Level.WARNING);
        log.setFilter(record -> !texts.add(record.getMessage()));
        try {
            code.run();
        } finally {
            log.setFilter(null);
        }
        return texts;
    }

    /** Runs code in a global transaction that rolls back. */
    private void declined(Action<Exception> code) {
        fails(Declined.class, () -> work.global(() -> {
            code.run();
            throw new Declined();
        }));
    }

    private void rows(String... expected) {
        same(oracle.query("SELECT id, n FROM items WHERE id LIKE ?",
                (row, number) -> row.getString(1).substring(prefix.length()) + "=" + row.getInt(2), prefix + "%")
                .stream().sorted().toList(), List.of(expected));
    }

    private static void refused(Action<Exception> code) {
        expect("a refusal", code, Checks::isRefusal);
    }

    private static boolean isRefusal(Throwable error) {
        return error instanceof SQLException e && "0A000".equals(e.getSQLState());
    }

    private static void fails(Class<?> type, Action<Exception> code) {
        expect(type.getName(), code, type::isInstance);
    }

    private static void expect(String what, Action<Exception> code, Predicate<Throwable> test) {
        Throwable error = errorOf(code);
        if (!has(error, test)) {
            throw new AssertionError("expected " + what + ", got " + error, error);
        }
    }

    private static boolean has(Throwable error, Predicate<Throwable> test) {
        return Stream.iterate(error, Objects::nonNull, Throwable::getCause).anyMatch(test);
    }

    private static Throwable errorOf(Action<Exception> code) {
        try {
            code.run();
            return null;
        } catch (Exception e) {
            return e;
        }
    }

    private static void same(Object got, Object expected) {
        if (!Objects.equals(got, expected)) {
            throw new AssertionError("got " + got + ", expected " + expected);
        }
    }
}

package checkouts;

import com.zaxxer.hikari.HikariDataSource;
import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.LockModeType;
import jakarta.persistence.Table;
import jakarta.servlet.Filter;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import java.util.stream.IntStream;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Lazy;
import org.springframework.dao.OptimisticLockingFailureException;
import org.springframework.data.jpa.repository.JpaRepository;
import org.springframework.data.jpa.repository.Lock;
import org.springframework.data.jpa.repository.config.EnableJpaRepositories;
import org.springframework.http.ResponseEntity;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestAttribute;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.servlet.HandlerInterceptor;
import org.springframework.web.servlet.config.annotation.InterceptorRegistry;
import org.springframework.web.servlet.config.annotation.WebMvcConfigurer;
import service.Pools;
import treaty.Treaty;
import treaty.spring.GlobalTransaction;

/**
 * Contended checkouts behind a login check, with Boot's defaults: open-in-view, and a pool of ten connections.
 *
 * <p>Arguments: the variables with the application's URL and the oracle's, which has no Treaty.
 */
public final class Checkouts {
    private static final int POOL_SIZE = 10;
    private static final int PRICE = 100;
    private static final int FUNDS = 1000;
    private static final int LIMIT_S = 60;
    private static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    /** Each login counts it down, and then waits for it. */
    private static volatile CountDownLatch logins;

    /** Whether a request changes its user before the checkout, and leaves that to the next flush. */
    private static volatile boolean notesLogins;

    /** Whether a servlet filter loads the user, ahead of open-in-view. The checkout then saves that detached entity. */
    private static volatile boolean logsInByFilter;

    private final String run = UUID.randomUUID().toString().substring(0, 8);
    private final JdbcTemplate oracle;

    @Entity(name = "Buyer")
    @Table(name = "checkout_buyer")
    static class Buyer {
        @Id
        String id;
        int balance;
        int discount;
        Long lastLogin;
    }

    @Entity(name = "Product")
    @Table(name = "checkout_product")
    static class Product {
        @Id
        String id;
        int stock;
    }

    @Entity(name = "Sale")
    @Table(name = "checkout_sale")
    static class Sale {
        @Id
        String id = UUID.randomUUID().toString();
        String buyer;
        int paid;
    }

    interface Buyers extends JpaRepository<Buyer, String> {
        @Lock(LockModeType.PESSIMISTIC_WRITE)
        Buyer findLockedById(String id);
    }

    interface Products extends JpaRepository<Product, String> {
        @Lock(LockModeType.PESSIMISTIC_WRITE)
        Product findLockedById(String id);
    }

    interface Sales extends JpaRepository<Sale, String> { }

    static class Declined extends RuntimeException {
        private static final long serialVersionUID = 1L;
    }

    static class Shop {
        private final Buyers buyers;
        private final Products products;
        private final Sales sales;
        private final TransactionTemplate local;
        private final JdbcTemplate jdbc;

        Shop(Buyers buyers, Products products, Sales sales, TransactionTemplate local, JdbcTemplate jdbc) {
            this.buyers = buyers;
            this.products = products;
            this.sales = sales;
            this.local = local;
            this.jdbc = jdbc;
        }

        @GlobalTransaction(attempts = 10)
        public void buy(String buyerId, String productId, boolean isDeclined) {
            jdbc.queryForObject("SELECT 1", Integer.class); // needs a connection beside that of the request's session
            local.executeWithoutResult(status -> {
                Product product = products.findLockedById(productId);
                Buyer buyer = buyers.findLockedById(buyerId);
                var sale = new Sale();
                sale.buyer = buyerId;
                sale.paid = PRICE - buyer.discount;
                buyer.balance -= sale.paid;
                product.stock--;
                sales.save(sale);
            });
            if (isDeclined) {
                throw new Declined();
            }
        }

        @GlobalTransaction
        public void save(Buyer buyer) {
            buyer.lastLogin = System.currentTimeMillis();
            buyers.save(buyer);
        }
    }

    @EnableAutoConfiguration
    @EnableJpaRepositories(considerNestedRepositories = true)
    @Import(Shop.class)
    @RestController
    static class Application implements WebMvcConfigurer, HandlerInterceptor {
        private final Buyers buyers;
        private final Shop shop;

        Application(@Lazy Buyers buyers, @Lazy Shop shop) {
            this.buyers = buyers;
            this.shop = shop;
        }

        @Override
        public void addInterceptors(InterceptorRegistry registry) {
            registry.addInterceptor(this).order(1); // inside open-in-view
        }

        @Bean
        Filter login() {
            return (request, response, chain) -> {
                if (logsInByFilter) {
                    request.setAttribute("user", buyers.findById(((HttpServletRequest) request).getHeader("User")).orElseThrow());
                }
                chain.doFilter(request, response);
            };
        }

        @Override
        public boolean preHandle(HttpServletRequest request, HttpServletResponse response, Object handler)
                throws InterruptedException {
            if (!logsInByFilter) {
                request.setAttribute("user", buyers.findById(request.getHeader("User")).orElseThrow());
            }
            logins.countDown();
            return logins.await(LIMIT_S, TimeUnit.SECONDS);
        }

        @PostMapping("/buy")
        ResponseEntity<String> buy(@RequestAttribute Buyer user, String product, boolean declined) {
            if (notesLogins) {
                user.lastLogin = System.currentTimeMillis();
            }
            try {
                if (logsInByFilter) {
                    shop.save(user);
                }
                shop.buy(user.id, product, declined);
            } catch (Declined e) {
                return ResponseEntity.status(402).body(user.id);
            } catch (OptimisticLockingFailureException e) {
                return ResponseEntity.status(409).body(user.id);
            }
            return ResponseEntity.ok(user.id);
        }
    }

    private Checkouts(JdbcTemplate oracle) {
        this.oracle = oracle;
    }

    public static void main(String[] arguments) {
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
        boolean passed;
        try (HikariDataSource pool = Pools.of(arguments[1], 1); var context = application.run(
                "--server.address=127.0.0.1", "--server.port=${PORT}", "--spring.flyway.enabled=false",
                "--spring.jpa.hibernate.ddl-auto=update", "--spring.main.banner-mode=off", "--logging.level.root=off",
                "--logging.level.org.apache.catalina=error")) {
            var oracle = new JdbcTemplate(pool);
            Treaty treaty = context.getBean(Treaty.class);
            JdbcTemplate jdbc = context.getBean(JdbcTemplate.class);
            passed = check("a rolled-back discount is not stored", () -> new Checkouts(oracle).rolledBackDiscount(treaty, jdbc))
                    & check("40 checkouts of one product", () -> new Checkouts(oracle).rush(40, 8, 1))
                    & check("30 buyers who share no row", () -> new Checkouts(oracle).rush(30, 30, 30));
            notesLogins = true;
            passed &= check("nor is it flushed with a login's change", () -> new Checkouts(oracle).rolledBackDiscount(treaty, jdbc))
                    & check("15 changed buyers of one product", () -> new Checkouts(oracle).rush(15, 15, 1));
            logsInByFilter = true;
            passed &= check("nor saved with a filter's user", () -> new Checkouts(oracle).rolledBackDiscount(treaty, jdbc))
                    & check("10 buyers from a filter", () -> new Checkouts(oracle).rush(10, 10, 1));
        }
        System.exit(passed ? 0 : 1);
    }

    /** The login reads the discount while it is undecided. */
    private void rolledBackDiscount(Treaty treaty, JdbcTemplate jdbc) {
        insertRows(1, 1);
        logins = new CountDownLatch(2);
        CompletableFuture<Integer> status = treaty.transaction("promotion").call(() -> {
            jdbc.update("UPDATE checkout_buyer SET discount = 50 WHERE id = ?", run + 0);
            CompletableFuture<Integer> response = buy(0, 0, false);
            await(() -> logins.getCount() == 1);
            treaty.setRollbackOnly();
            return response;
        });
        logins.countDown();
        same(status.join(), notesLogins ? 409 : 200);
        requireBooks(0, notesLogins ? 0 : 1);
    }

    /** The first logins hold every connection. Each fifth checkout is declined after its local commit. */
    private void rush(int checkouts, int buyers, int products) {
        insertRows(buyers, products);
        logins = new CountDownLatch(POOL_SIZE);
        List<Integer> statuses = IntStream.range(0, checkouts).mapToObj(i -> buy(i % buyers, i % products, i % 5 == 0))
                .toList().stream().map(CompletableFuture::join).toList();
        System.out.println(Collections.frequency(statuses, 500) + " of " + checkouts + " answered 500");
        same(statuses, IntStream.range(0, checkouts).mapToObj(i -> i % 5 == 0 ? 402 : 200).toList());
        await(() -> oracle.queryForObject("SELECT count(*) FROM checkout_sale WHERE buyer LIKE ?", Integer.class, run + "%")
                <= checkouts - checkouts / 5); // the last undo may outlast its response
        for (int buyer = 0; buyer < buyers; buyer++) {
            int own = buyer;
            requireBooks(buyer, (int) IntStream.range(0, checkouts).filter(i -> i % buyers == own && i % 5 != 0).count());
        }
        same(oracle.queryForObject("SELECT -sum(stock) FROM checkout_product WHERE id LIKE ?", Integer.class, run + "%"),
                checkouts - checkouts / 5);
    }

    private void insertRows(int buyers, int products) {
        IntStream.range(0, buyers).forEach(
                i -> oracle.update("INSERT INTO checkout_buyer (id, balance, discount) VALUES (?, ?, 0)", run + i, FUNDS));
        IntStream.range(0, products).forEach(
                i -> oracle.update("INSERT INTO checkout_product (id, stock) VALUES (?, 0)", run + i));
    }

    private void requireBooks(int buyer, int sales) {
        same(oracle.queryForList("SELECT paid FROM checkout_sale WHERE buyer = ?", Integer.class, run + buyer),
                Collections.nCopies(sales, PRICE));
        same(oracle.queryForMap("SELECT balance, discount FROM checkout_buyer WHERE id = ?", run + buyer),
                Map.of("balance", FUNDS - sales * PRICE, "discount", 0));
    }

    private CompletableFuture<Integer> buy(int buyer, int product, boolean isDeclined) {
        var request = HttpRequest.newBuilder(URI.create("http://127.0.0.1:" + System.getenv("PORT") + "/buy?product="
                + run + product + "&declined=" + isDeclined))
                .header("User", run + buyer).POST(HttpRequest.BodyPublishers.noBody()).build();
        return HTTP.sendAsync(request, HttpResponse.BodyHandlers.discarding()).thenApply(HttpResponse::statusCode);
    }

    private static void await(BooleanSupplier condition) {
        for (long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(LIMIT_S); !condition.getAsBoolean();) {
            same(System.nanoTime() < end, true);
            LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(10));
        }
    }

    private static boolean check(String name, Runnable code) {
        try {
            code.run();
            System.out.println("ok " + name);
            return true;
        } catch (RuntimeException | AssertionError e) {
            System.out.println("FAILED " + name);
            e.printStackTrace(System.out);
            return false;
        }
    }

    private static void same(Object got, Object expected) {
        if (!Objects.equals(got, expected)) {
            throw new AssertionError("got " + got + ", expected " + expected);
        }
    }
}

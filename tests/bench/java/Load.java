import com.zaxxer.hikari.HikariDataSource;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.regex.Pattern;
import javax.sql.DataSource;
import org.apache.seata.rm.RMClient;
import org.apache.seata.rm.datasource.DataSourceProxy;
import org.apache.seata.tm.TMClient;
import org.apache.seata.tm.api.GlobalTransaction;
import org.apache.seata.tm.api.GlobalTransactionContext;
import treaty.Treaty;

/**
 * The same JDBC code with plain SQL, Seata's client and Treaty's package. The arguments are checkout.txt and the number
 * of clients. Each line of input is "plain|seata|treaty PAYER_URL PAYEE_URL", and then "hold COUNT", "release", or
 * "transfer|checkout|sum SECONDS RATE DECLINE_EVERY", where 0 means no limit and no declines. Its answer is the
 * number of transactions that committed, and of those that were declined. Any other failure ends the program.
 */
public final class Load {
    private static final int BUYERS = 4000;
    private static final int PRODUCTS = 1999;
    private static final Pattern PARAMETER = Pattern.compile(":(\\w+)");
    private static final List<Statement> TRANSFER = List.of(
            Statement.parse("payer 1 UPDATE account SET balance = balance - :one WHERE id = :buyer"),
            Statement.parse("payee 1 UPDATE account SET balance = balance + :one WHERE id = :buyer"));
    /** A limit for each buyer, over tables that all checkouts write. */
    private static final Statement SUM = Statement.parse("payer 1 SELECT sum(order_line.quantity) FROM order_line"
            + " JOIN orders ON orders.id = order_line.order_id WHERE orders.customer_id = :buyer");

    private final Treaty treaty = Treaty.builder().application("shop").build();
    private final Map<String, DataSource> pools = new HashMap<>();
    private final List<Statement> checkout;
    private final Map<String, List<Statement>> programs;
    private final List<Holder> holders = new ArrayList<>();
    private final int clients;
    private final ExecutorService threads = Executors.newCachedThreadPool();
    private final AtomicInteger serial = new AtomicInteger();

    private static final class Declined extends RuntimeException {
        private static final long serialVersionUID = 1;
    }

    private interface Work {
        void run() throws SQLException;
    }

    private record Site(String way, DataSource payer, DataSource payee) {
    }

    private record Holder(CompletableFuture<Void> released, Future<?> ended) {
    }

    /** A line of checkout.txt. */
    private record Statement(String side, int rows, String sql, List<String> parameters, boolean setsOrder) {
        static Statement parse(String line) {
            String[] parts = line.split(" ", 3);
            return new Statement(parts[0], Integer.parseInt(parts[1]),
                    PARAMETER.matcher(parts[2]).replaceAll("?").replace(" RETURNING id", ""),
                    PARAMETER.matcher(parts[2]).results().map(found -> found.group(1)).toList(), line.contains("RETURNING"));
        }

        void run(Connection connection, Map<String, Object> values) throws SQLException {
            try (PreparedStatement statement = sql.startsWith("INSERT") ? connection.prepareStatement(sql, new String[] {"id"})
                    : connection.prepareStatement(sql)) {
                for (int i = 0; i < parameters.size(); i++) {
                    statement.setObject(i + 1, values.get(parameters.get(i)));
                }
                int found = sql.startsWith("SELECT") ? read(statement.executeQuery()) : statement.executeUpdate();
                if (found != rows) {
                    throw new IllegalStateException(found + " rows from " + sql);
                }
                if (setsOrder) {
                    ResultSet keys = statement.getGeneratedKeys();
                    keys.next();
                    values.put("order", keys.getLong(1));
                }
            }
        }

        private static int read(ResultSet result) throws SQLException {
            int count = 0;
            for (int columns = result.getMetaData().getColumnCount(); result.next(); count++) {
                for (int i = 1; i <= columns; i++) {
                    result.getObject(i);
                }
            }
            return count;
        }
    }

    private Load(Path statements, int clients) throws IOException {
        this.checkout = Files.readAllLines(statements).stream().filter(line -> !line.startsWith("#"))
                .map(Statement::parse).toList();
        var withSum = new ArrayList<>(checkout);
        withSum.add(0, SUM);
        this.programs = Map.of("transfer", TRANSFER, "checkout", checkout, "sum", withSum);
        this.clients = clients;
    }

    private DataSource pool(String way, String url) {
        return pools.computeIfAbsent(url, key -> {
            var pool = new HikariDataSource();
            pool.setJdbcUrl(url);
            pool.setMaximumPoolSize(clients + 2); // Seata's phase two uses the same pool
            return way.equals("treaty") ? treaty.hook(pool) : way.equals("seata") ? new DataSourceProxy(pool) : pool;
        });
    }

    /** A local transaction, as Spring's @Transactional runs it. */
    private static void local(DataSource pool, String side, List<Statement> statements, Map<String, Object> values,
            boolean declines) throws SQLException {
        try (Connection connection = pool.getConnection()) {
            connection.setAutoCommit(false);
            try {
                for (Statement statement : statements) {
                    if (statement.side.equals(side)) {
                        statement.run(connection, values);
                        if (declines) {
                            throw new Declined();
                        }
                    }
                }
                connection.commit();
            } catch (SQLException | RuntimeException e) {
                connection.rollback();
                throw e;
            } finally {
                connection.setAutoCommit(true);
            }
        }
    }

    private void global(String way, Work work) throws Exception {
        switch (way) {
            case "treaty" -> treaty.transaction("bench").attempts(10).run(work::run);
            case "seata" -> {
                GlobalTransaction transaction = GlobalTransactionContext.createNew();
                transaction.begin(60_000, "bench");
                try {
                    work.run();
                } catch (SQLException | RuntimeException e) {
                    transaction.rollback();
                    throw e;
                }
                transaction.commit();
            }
            default -> work.run();
        }
    }

    private static Map<String, Object> values(long buyer, long product) {
        return new HashMap<>(Map.of("one", 1, "state", "new", "buyer", buyer, "product", product,
                "email", "c" + buyer + "@example.com", "token", UUID.randomUUID().toString()));
    }

    private String run(Site site, List<Statement> statements, double seconds, double rate, int declineEvery) throws Exception {
        var committed = new AtomicInteger();
        var declined = new AtomicInteger();
        var nextStart = new AtomicLong(System.nanoTime());
        long end = System.nanoTime() + (long) (seconds * 1e9);
        Callable<Void> client = () -> {
            while (true) {
                long start = rate > 0 ? nextStart.getAndAdd((long) (1e9 / rate)) : System.nanoTime();
                if (start >= end) {
                    return null;
                }
                TimeUnit.NANOSECONDS.sleep(start - System.nanoTime());
                int number = serial.incrementAndGet();
                // Concurrent transactions write different rows.
                Map<String, Object> values = values(number * 37L % BUYERS, number * 37L % PRODUCTS);
                try {
                    global(site.way, () -> {
                        local(site.payer, "payer", statements, values, false);
                        local(site.payee, "payee", statements, values, declineEvery > 0 && number % declineEvery == 0);
                    });
                    committed.incrementAndGet();
                } catch (Declined e) {
                    declined.incrementAndGet();
                }
            }
        };
        for (Future<Void> result : threads.invokeAll(Collections.nCopies(clients, client))) {
            result.get();
        }
        return committed + " " + declined;
    }

    /** Leaves checkouts undecided, each with a buyer and a product that the load does not use. */
    private String hold(Site site, int count) throws Exception {
        for (int i = 0; i < count; i++) {
            Map<String, Object> values = values(BUYERS + i, PRODUCTS + i);
            var written = new CompletableFuture<Void>();
            var released = new CompletableFuture<Void>();
            Future<?> ended = threads.submit(() -> {
                try {
                    global(site.way, () -> {
                        local(site.payer, "payer", checkout, values, false);
                        local(site.payee, "payee", checkout, values, false);
                        written.complete(null);
                        released.join();
                        throw new Declined();
                    });
                } catch (Exception e) {
                    written.completeExceptionally(e);
                }
            });
            written.get();
            holders.add(new Holder(released, ended));
        }
        return "0 0";
    }

    private String release() throws Exception {
        for (Holder holder : holders) {
            holder.released.complete(null);
            holder.ended.get();
        }
        holders.clear();
        return "0 0";
    }

    private String answer(String[] words) throws Exception {
        var site = new Site(words[0], pool(words[0], words[1]), pool(words[0], words[2]));
        return switch (words[3]) {
            case "hold" -> hold(site, Integer.parseInt(words[4]));
            case "release" -> release();
            default -> run(site, programs.get(words[3]), Double.parseDouble(words[4]), Double.parseDouble(words[5]),
                    Integer.parseInt(words[6]));
        };
    }

    public static void main(String[] arguments) throws Exception {
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        var load = new Load(Path.of(arguments[0]), Integer.parseInt(arguments[1]));
        if (System.getProperty("service.default.grouplist") != null) {
            TMClient.init("shop", "bench");
            RMClient.init("shop", "bench");
        }
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            System.out.println(load.answer(line.split(" ")));
        }
        Runtime.getRuntime().halt(0);
    }
}

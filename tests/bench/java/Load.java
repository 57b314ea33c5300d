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
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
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
 * of clients. Each line of input is "plain|seata|treaty PAYER_URL PAYEE_URL transfer|checkout SECONDS". Its answer is the
 * number of transactions that committed, and of those that were declined. Any other failure ends the program.
 */
public final class Load {
    private static final int BUYERS = 4000;
    private static final int PRODUCTS = 1999;
    private static final Pattern PARAMETER = Pattern.compile(":(\\w+)");
    private static final List<Statement> TRANSFER = List.of(
            Statement.parse("payer 1 UPDATE account SET balance = balance - :one WHERE id = :buyer"),
            Statement.parse("payee 1 UPDATE account SET balance = balance + :one WHERE id = :buyer"));

    private final Treaty treaty = Treaty.builder().application("shop").build();
    private final Map<String, DataSource> pools = new HashMap<>();
    private final List<Statement> checkout;
    private final int clients;
    private final ExecutorService threads = Executors.newCachedThreadPool();
    private final AtomicInteger serial = new AtomicInteger();

    private static final class Declined extends RuntimeException {
        private static final long serialVersionUID = 1;
    }

    private interface Work {
        void run() throws SQLException;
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

    private String run(String way, DataSource payer, DataSource payee, boolean isCheckout, double seconds) throws Exception {
        List<Statement> statements = isCheckout ? checkout : TRANSFER;
        var committed = new AtomicInteger();
        var declined = new AtomicInteger();
        long end = System.nanoTime() + (long) (seconds * 1e9);
        Callable<Void> client = () -> {
            while (System.nanoTime() < end) {
                int number = serial.incrementAndGet();
                long buyer = number * 37L % BUYERS; // concurrent transactions write different rows
                Map<String, Object> values = new HashMap<>(Map.of("one", 1, "state", "new", "buyer", buyer,
                        "product", number * 37L % PRODUCTS, "email", "c" + buyer + "@example.com",
                        "token", UUID.randomUUID().toString()));
                try {
                    global(way, () -> {
                        local(payer, "payer", statements, values, false);
                        local(payee, "payee", statements, values, isCheckout && number % 10 == 0);
                    });
                    committed.incrementAndGet();
                } catch (Declined e) {
                    declined.incrementAndGet();
                }
            }
            return null;
        };
        for (Future<Void> result : threads.invokeAll(Collections.nCopies(clients, client))) {
            result.get();
        }
        return committed + " " + declined;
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
            String[] words = line.split(" ");
            System.out.println(load.run(words[0], load.pool(words[0], words[1]), load.pool(words[0], words[2]),
                    words[3].equals("checkout"), Double.parseDouble(words[4])));
        }
        Runtime.getRuntime().halt(0);
    }
}

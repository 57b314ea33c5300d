import com.zaxxer.hikari.HikariDataSource;
import java.net.URI;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import javax.sql.DataSource;
import treaty.Treaty;

/** The buyers of sale.py, on HikariCP. Prints seconds, attempts and errors. */
final class Buyers {
    private static final AtomicInteger ATTEMPTS = new AtomicInteger();
    private static final AtomicInteger ERRORS = new AtomicInteger();

    private Buyers() {
    }

    private static int number(String name) {
        return Integer.parseInt(System.getenv(name));
    }

    private static void write(DataSource pool, String sql) throws SQLException {
        try (Connection connection = pool.getConnection(); Statement statement = connection.createStatement()) {
            statement.executeUpdate(sql);
        }
    }

    private static void buy(Treaty treaty, DataSource pool, int buyer) {
        try {
            treaty.transaction("buy").attempts(10).timeout(Duration.ofSeconds(number("TIMEOUT"))).run(() -> {
                ATTEMPTS.incrementAndGet();
                write(pool, "UPDATE items SET n = n - 1 WHERE id = '" + buyer % number("PRODUCTS") + "'");
                Thread.sleep(50);
                write(pool, "INSERT INTO sale VALUES (" + buyer + ")");
            });
        } catch (Exception error) {
            System.err.println(error);
            ERRORS.incrementAndGet();
        }
    }

    public static void main(String[] arguments) throws InterruptedException {
        URI url = URI.create(System.getenv("DATABASE_URL"));
        HikariDataSource hikari = new HikariDataSource();
        hikari.setJdbcUrl("jdbc:postgresql://" + url.getHost() + ":" + url.getPort() + url.getPath());
        hikari.setUsername(url.getUserInfo());
        if (number("POOL") > 0) {
            hikari.setMaximumPoolSize(number("POOL"));
        }
        Treaty treaty = Treaty.builder().build();
        DataSource pool = treaty.hook(hikari);
        List<Thread> buyers = IntStream.range(0, number("BUYERS")).mapToObj(i -> new Thread(() -> buy(treaty, pool, i))).toList();
        long started = System.nanoTime();
        buyers.forEach(Thread::start);
        for (Thread buyer : buyers) {
            buyer.join();
        }
        System.out.println((System.nanoTime() - started) / 1e9 + " " + ATTEMPTS + " " + ERRORS);
        System.exit(0);
    }
}

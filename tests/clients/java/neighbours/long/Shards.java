package bank;

import com.zaxxer.hikari.HikariDataSource;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import javax.sql.DataSource;
import org.apache.shardingsphere.driver.api.ShardingSphereDataSourceFactory;
import org.apache.shardingsphere.single.config.SingleRuleConfiguration;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import treaty.Treaty;

/** ShardingSphere-JDBC, with the hook above it or below it. */
@RestController
public class Shards {
    @Autowired(required = false) Treaty treaty;
    @Value("${spring.datasource.url}") String url;

    /** ShardingSphere reads the URL and the user from a DataSource's getters. */
    public static class HookedShard extends DelegatingDataSource {
        private final HikariDataSource pool;

        HookedShard(Treaty treaty, HikariDataSource pool) {
            super(treaty.hook(pool));
            this.pool = pool;
        }

        public String getUrl() {
            return pool.getJdbcUrl();
        }

        public String getUsername() {
            return pool.getUsername();
        }
    }

    @PostMapping("/shards")
    public String transfer(boolean below, boolean fails) throws SQLException {
        try (var pool = new HikariDataSource()) {
            pool.setJdbcUrl(url);
            pool.setUsername("shop");
            DataSource layer = ShardingSphereDataSourceFactory.createDataSource(
                    new HashMap<>(Map.of("one", below ? new HookedShard(treaty, pool) : pool)),
                    new ArrayList<>(List.of(new SingleRuleConfiguration(List.of("one.public.account"), null))), new Properties());
            var db = new JdbcTemplate(below ? layer : treaty.hook(layer));
            return treaty.transaction("shards").call(() -> {
                db.update(Bank.DEBIT);
                new TransactionTemplate(new DataSourceTransactionManager(db.getDataSource())).execute(local -> db.update(Bank.CREDIT));
                return fails ? Bank.decline() : "paid";
            });
        }
    }
}

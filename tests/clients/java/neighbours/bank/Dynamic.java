package bank;

import com.baomidou.dynamic.datasource.DynamicRoutingDataSource;
import com.baomidou.dynamic.datasource.annotation.DSTransactional;
import com.baomidou.dynamic.datasource.aop.DynamicDataSourceAnnotationAdvisor;
import com.baomidou.dynamic.datasource.aop.DynamicLocalTransactionInterceptor;
import com.baomidou.dynamic.datasource.toolkit.DynamicDataSourceContextHolder;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;
import org.springframework.aop.Advisor;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Role;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import treaty.spring.GlobalTransaction;

/** dynamic-datasource, with its annotation and two data sources. */
@RestController
class Dynamic {
    @Autowired @Qualifier("routing") DataSource routing;

    @Configuration
    static class Beans {
        @Bean(defaultCandidate = false)
        DataSource routing(@Value("${spring.datasource.url}") String url) {
            return new DynamicRoutingDataSource(List.of(() -> Map.of(
                    "master", new DriverManagerDataSource(url), "payees", new DriverManagerDataSource(url))));
        }

        @Bean @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
        static Advisor dynamicTransactions() {
            return new DynamicDataSourceAnnotationAdvisor(new DynamicLocalTransactionInterceptor(true), DSTransactional.class);
        }
    }

    @PostMapping("/dynamic") @GlobalTransaction @DSTransactional
    public void transfer() {
        var db = new JdbcTemplate(routing);
        db.update(Bank.DEBIT);
        DynamicDataSourceContextHolder.push("payees");
        try {
            db.update(Bank.CREDIT);
        } finally {
            DynamicDataSourceContextHolder.poll();
        }
        db.update(Bank.DEBIT);
    }

    @RestController
    static class Caller {
        @Autowired Dynamic dynamic;

        @PostMapping("/dynamic-declined") @GlobalTransaction
        public void declined() {
            dynamic.transfer();
            Bank.decline();
        }
    }
}

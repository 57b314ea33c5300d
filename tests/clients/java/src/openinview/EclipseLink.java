package openinview;

import static openinview.Retries.fails;
import static openinview.Retries.same;

import jakarta.persistence.CollectionTable;
import jakarta.persistence.ElementCollection;
import jakarta.persistence.Embeddable;
import jakarta.persistence.Embedded;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.FetchType;
import jakarta.persistence.Id;
import jakarta.persistence.JoinColumn;
import jakarta.persistence.Table;
import jakarta.persistence.Version;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.DataSource;
import org.springframework.context.ApplicationContext;
import org.springframework.dao.OptimisticLockingFailureException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.mock.web.MockHttpServletRequest;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.orm.jpa.support.OpenEntityManagerInViewInterceptor;
import org.springframework.orm.jpa.vendor.EclipseLinkJpaVendorAdapter;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.context.request.ServletWebRequest;
import treaty.ConflictException;
import treaty.Treaty;

/** Requests under open-in-view with EclipseLink, whose rows change between the login and the block. */
final class EclipseLink {
    private final JdbcTemplate oracle;
    private final Treaty treaty;
    private final EntityManagerFactory factory;
    private final EntityManager entities;
    private final TransactionTemplate transactions;
    private String id;

    /** Hibernate finds both entities too, and creates their tables. */
    @Entity(name = "Member")
    @Table(name = "view_member")
    static class Member {
        @Id
        String id;
        int points;
        @Embedded
        Purse purse = new Purse();
        @ElementCollection(fetch = FetchType.EAGER)
        @CollectionTable(name = "view_member_purse", joinColumns = @JoinColumn(name = "member_id"))
        List<Purse> others = new ArrayList<>();
    }

    @Embeddable
    static class Purse {
        int cents;
    }

    @Entity(name = "Coupon")
    @Table(name = "view_coupon")
    static class Coupon {
        @Id
        String id;
        int uses;
        @Version
        int version;
    }

    EclipseLink(ApplicationContext context, JdbcTemplate oracle) {
        this.oracle = oracle;
        treaty = context.getBean(Treaty.class);
        var bean = new LocalContainerEntityManagerFactoryBean();
        bean.setDataSource(context.getBean(DataSource.class));
        bean.setJpaVendorAdapter(new EclipseLinkJpaVendorAdapter());
        bean.setManagedTypes(PersistenceManagedTypes.of(Member.class.getName(), Purse.class.getName(), Coupon.class.getName()));
        bean.setJpaPropertyMap(Map.of("eclipselink.weaving", "false", "eclipselink.cache.shared.default", "false",
                "eclipselink.logging.level", "off", "eclipselink.jpa.uppercase-column-names", "false"));
        bean.afterPropertiesSet();
        factory = bean.getObject();
        entities = SharedEntityManagerCreator.createSharedEntityManager(factory);
        transactions = new TransactionTemplate(new JpaTransactionManager(factory));
    }

    boolean run() {
        try (factory) {
            return request("refreshes what a block gets or reads", this::refreshes) & request("drops nothing", this::refuses)
                    & request("loses no change in a retry", this::retries);
        }
    }

    private void refreshes() {
        once(() -> member().points++); // nothing is loaded yet
        Member member = member();
        entities.find(Coupon.class, id);
        oracle.update("UPDATE view_member SET points = 100 WHERE id = ?", id);
        once(() -> member.points -= 30);
        same(points(), 70);
        oracle.update("UPDATE view_member SET points = 200 WHERE id = ?", id);
        once(() -> entities.find(Coupon.class, id).uses = member().points);
        same(oracle.queryForObject("SELECT uses FROM view_coupon WHERE id = ?", Integer.class, id), 200);
    }

    private void refuses() {
        member().points = 5;
        fails(IllegalStateException.class, "unsaved change", () -> once(() -> { }));
        same(points(), 0);
        Coupon coupon = entities.find(Coupon.class, id);
        oracle.update("UPDATE view_coupon SET uses = 1, version = version + 1 WHERE id = ?", id);
        fails(OptimisticLockingFailureException.class, "@Version", () -> once(() -> coupon.uses++));
        member();
        oracle.update("DELETE FROM view_member_purse WHERE member_id = ?", id);
        oracle.update("DELETE FROM view_member WHERE id = ?", id);
        fails(OptimisticLockingFailureException.class, "deleted or rolled back", () -> once(() -> { }));
    }

    private void retries() {
        Member member = member();
        fails(IllegalStateException.class, "Member.points", () -> twice(() -> member.points = 30));
        Member again = member();
        fails(IllegalStateException.class, "Purse.cents", () -> twice(() -> again.purse.cents++));
        same(points(), 0);
        member();
        twice(() -> member().points += 30);
        same(points(), 30);
    }

    private void twice(Runnable code) {
        var runs = new AtomicInteger();
        treaty.transaction("twice").attempts(2).run(() -> transactions.executeWithoutResult(status -> {
            code.run();
            if (runs.incrementAndGet() == 1) {
                throw new ConflictException("as from the database");
            }
        }));
    }

    private boolean request(String name, Runnable code) {
        id = UUID.randomUUID().toString();
        List.of("member (id, points, cents) VALUES (?, 0, 0)", "member_purse (member_id, cents) VALUES (?, 1)",
                "coupon (id, uses, version) VALUES (?, 0, 1)")
                .forEach(row -> oracle.update("INSERT INTO view_" + row, id));
        var openInView = new OpenEntityManagerInViewInterceptor();
        openInView.setEntityManagerFactory(factory);
        var request = new ServletWebRequest(new MockHttpServletRequest());
        openInView.preHandle(request);
        try {
            code.run();
            System.out.println("ok EclipseLink " + name);
            return true;
        } catch (RuntimeException | AssertionError e) {
            System.out.println("FAILED EclipseLink " + name);
            e.printStackTrace(System.out);
            return false;
        } finally {
            openInView.afterCompletion(request, null);
        }
    }

    private Member member() {
        return entities.find(Member.class, id);
    }

    private int points() {
        return oracle.queryForObject("SELECT points FROM view_member WHERE id = ?", Integer.class, id);
    }

    private void once(Runnable code) {
        treaty.transaction("once").run(() -> transactions.executeWithoutResult(status -> code.run()));
    }
}

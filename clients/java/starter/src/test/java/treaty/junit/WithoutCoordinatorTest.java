package treaty.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.jdbc.autoconfigure.DataSourceAutoConfiguration;
import org.springframework.boot.jdbc.autoconfigure.DataSourceTransactionManagerAutoConfiguration;
import org.springframework.boot.jdbc.autoconfigure.JdbcTemplateAutoConfiguration;
import org.springframework.boot.restclient.autoconfigure.RestClientAutoConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.transaction.autoconfigure.TransactionAutoConfiguration;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.dao.CannotAcquireLockException;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.transaction.TestTransaction;
import org.springframework.test.web.client.MockRestServiceServer;
import org.springframework.test.web.client.response.MockRestResponseCreators;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.client.RestClient;
import treaty.ConflictException;
import treaty.Delivery;
import treaty.RejectedException;
import treaty.RolledBackException;
import treaty.Treaty;
import treaty.spring.GlobalTransaction;
import treaty.spring.TreatyAutoConfiguration;

/** The test mode, as a Spring application's tests use it on H2. */
@SpringBootTest(classes = WithoutCoordinatorTest.Shop.class, webEnvironment = SpringBootTest.WebEnvironment.NONE,
        properties = "treaty.origins=http://stock.invalid")
@DirtiesContext // later tests must not find its client
final class WithoutCoordinatorTest {
    @Configuration(proxyBeanMethods = false)
    @ImportAutoConfiguration({TreatyAutoConfiguration.class, DataSourceAutoConfiguration.class,
        DataSourceTransactionManagerAutoConfiguration.class, JdbcTemplateAutoConfiguration.class,
        TransactionAutoConfiguration.class, RestClientAutoConfiguration.class})
    @Import(Orders.class)
    static class Shop { }

    static class Orders {
        private final JdbcTemplate db;

        Orders(JdbcTemplate db) {
            this.db = db;
            db.execute("CREATE TABLE orders (id int)");
        }

        @GlobalTransaction
        @Transactional
        public void place(Runnable then) {
            db.update("INSERT INTO orders VALUES (7)");
            then.run();
        }
    }

    @AfterAll
    static void theHookRefusesAgain(@Autowired JdbcTemplate db) {
        var refusal = assertThrows(DataAccessException.class, () -> Treaty.join("tc:1:5", () -> db.update("DELETE FROM orders")));
        assertTrue(refusal.getMostSpecificCause().getMessage().contains("could not undo"));
    }

    @Nested
    @ExtendWith(WithoutCoordinator.class)
    final class InTheMode {
        @Autowired Treaty client;
        @Autowired Orders orders;

        @Test
        @Transactional
        void blocksRunInTheTransactionOfTheTest(Recorder recorder, @Autowired JdbcTemplate db) {
            assertThrows(IllegalStateException.class, () -> orders.place(() -> {
                throw new IllegalStateException("declined");
            }));
            orders.place(() -> Treaty.afterCommit(() -> client.message("news").add(Delivery.topic("news", null)).publish()));
            assertEquals(List.of(Recorder.Outcome.ROLLED_BACK, Recorder.Outcome.COMMITTED),
                    recorder.blocks().stream().map(Recorder.RecordedBlock::outcome).toList());
            assertEquals(List.of(Map.of("topic", "news")), recorder.messages());
            assertEquals(2, db.queryForObject("SELECT count(*) FROM orders", Integer.class));
            TestTransaction.end();
            assertEquals(0, db.queryForObject("SELECT count(*) FROM orders", Integer.class));
        }

        @Test
        @Transactional
        void rollbackOnlyCountsInTheTransactionOfTheTest(Recorder recorder) {
            orders.place(() -> TransactionAspectSupport.currentTransactionStatus().setRollbackOnly());
            assertEquals(Recorder.Outcome.ROLLED_BACK, recorder.blocks().get(0).outcome());
        }

        @Test
        void onlyACommitSendsAndAConflictIsNotRetried(Recorder recorder) {
            client.transaction("pay").run(() -> client.send(Delivery.topic("orders", Map.of("id", 7))));
            assertThrows(ConflictException.class, () -> client.transaction("held").attempts(10).run(() -> {
                client.send(Delivery.topic("lost", null));
                throw new ConflictException("held", null, "lock_conflict", null);
            }));
            for (int i = 0; i < 2; i++) {
                client.message("news").idempotencyKey("k").add(Delivery.to("msg:mail", null)).publish();
            }
            assertThrows(RolledBackException.class, () -> client.commit(recorder.blocks().get(1).xid()));
            assertEquals(List.of("pay COMMITTED", "held ROLLED_BACK"),
                    recorder.blocks().stream().map(block -> block.name() + " " + block.outcome()).toList());
            assertEquals(List.of(Map.of("topic", "orders", "data", Map.of("id", 7L)), Map.of("to", "msg:mail")),
                    recorder.messages());
        }

        @Test
        void onlyABlocksOwnOpenTransactionFailsIt(@Autowired DataSource pool) throws SQLException {
            try (Connection fixture = pool.getConnection(); Connection own = pool.getConnection()) {
                fixture.setAutoCommit(false);
                client.transaction("in a fixture").run(() -> fixture.createStatement().execute("INSERT INTO orders VALUES (1)"));
                fixture.rollback();
                client.transaction("commits, then reads").run(() -> {
                    own.setAutoCommit(false);
                    own.createStatement().execute("INSERT INTO orders VALUES (2)");
                    own.createStatement().execute("DELETE FROM orders WHERE id = 2");
                    own.commit();
                    own.createStatement().execute("SELECT 1");
                });
                own.rollback();
                var failure = assertThrows(RolledBackException.class, () -> client.transaction("forgets")
                        .run(() -> own.createStatement().execute("INSERT INTO orders VALUES (3)")));
                assertTrue(failure.getMessage().contains("still open"));
                own.rollback();
            }
        }

        @Test
        void aDriversConflictBecomesACauseButTheApplicationsPasses() {
            var drivers = new CannotAcquireLockException("held", new SQLException("held", "40001"));
            assertSame(drivers, assertThrows(ConflictException.class, () -> orders.place(() -> {
                throw drivers;
            })).getCause());
            assertThrows(IllegalStateException.class, () -> orders.place(() -> {
                throw new IllegalStateException("sold out", drivers);
            }));
        }

        @Test
        void aMockedCallNeedsNoReceipt(@Autowired RestClient.Builder http) {
            var mock = MockRestServiceServer.bindTo(http).build();
            mock.expect(request -> assertEquals(Treaty.xid(), request.getHeaders().getFirst("TX-XID")))
                    .andRespond(MockRestResponseCreators.withSuccess());
            client.transaction("pay").run(() -> http.build().post().uri("http://stock.invalid/take").retrieve().toBodilessEntity());
            mock.verify();
        }

        @Test
        void theRestIsRefused(@Autowired TransactionTemplate local) {
            assertEquals("test_mode", assertThrows(RejectedException.class, () -> client.sagaState("tc:1:5")).code());
            assertEquals("test_mode", assertThrows(RejectedException.class, () -> client.commit("tc:1:5")).code());
            assertThrows(IllegalTransactionStateException.class, () -> local.executeWithoutResult(status -> orders.place(() -> { })));
        }
    }
}

package treaty.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.concurrent.Callable;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.webmvc.test.autoconfigure.WebMvcTest;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.ContextConfiguration;
import treaty.Treaty;
import treaty.spring.GlobalTransaction;

/** One annotation gives a class the test mode, and a WebMvcTest Treaty's beans. */
@TreatyTest
@WebMvcTest
@ContextConfiguration(classes = TreatyTestTest.Shop.class)
@DirtiesContext // later tests must not find its client
final class TreatyTestTest {
    static class Shop {
        @GlobalTransaction
        public String buy() {
            return Treaty.xid();
        }

        @GlobalTransaction
        public Callable<String> buyLater() {
            return Treaty::xid;
        }
    }

    @Test
    void springsAnnotationsApply(Recorder recorder, @Autowired Shop shop) {
        assertEquals(shop.buy(), recorder.blocks().get(0).xid());
        assertTrue(assertThrows(RuntimeException.class, shop::buyLater).getMessage().contains("Callable"));
    }

    @Nested
    final class Inner {
        @Test
        void inheritsIt(Recorder recorder, @Autowired Shop shop) {
            assertEquals(shop.buy(), recorder.blocks().get(0).xid());
        }
    }
}

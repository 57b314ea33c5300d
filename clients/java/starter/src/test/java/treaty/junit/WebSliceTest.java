package treaty.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.webmvc.test.autoconfigure.WebMvcTest;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.ContextConfiguration;
import org.springframework.test.web.servlet.MockMvc;
import org.springframework.test.web.servlet.request.MockMvcRequestBuilders;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import treaty.Once;
import treaty.Treaty;
import treaty.spring.GlobalTransaction;
import treaty.spring.JoinsTransaction;

/** A controller's test, which has no database. */
@WebMvcTest
@ContextConfiguration(classes = WebSliceTest.Wallet.class)
@DirtiesContext // later tests must not find its client
final class WebSliceTest {
    @RestController
    static class Wallet {
        private int runs;

        @PostMapping("/buy")
        @GlobalTransaction
        public String buy() {
            return String.valueOf(Treaty.xid());
        }

        @PostMapping("/pay")
        @JoinsTransaction(once = true)
        public String pay() {
            runs++;
            return String.valueOf(runs);
        }
    }

    /** Returns the body of a success, or else the status. */
    private static String post(MockMvc mvc, String path, String key) throws Exception {
        var request = MockMvcRequestBuilders.post(path).header("Idempotency-Key", key);
        var response = mvc.perform(Treaty.xid() == null ? request : request.header("TX-XID", Treaty.xid())).andReturn().getResponse();
        return response.getStatus() == 200 ? response.getContentAsString() : String.valueOf(response.getStatus());
    }

    @Test
    void withoutTheModeTheSliceNeedsNoCoordinator(@Autowired MockMvc mvc) throws Exception {
        assertEquals("null", post(mvc, "/buy", "a"));
    }

    @Nested
    @ExtendWith(WithoutCoordinator.class)
    final class InTheMode {
        @Autowired MockMvc mvc;

        @Test
        void theAnnotationsApply(Recorder recorder) throws Exception {
            assertEquals(post(mvc, "/buy", "a"), recorder.blocks().get(0).xid());
            assertEquals("400", post(mvc, "/pay", "a"));
        }

        @Test
        void onceNeedsNoDatabase(@Autowired Treaty client, @Autowired Once once) throws Exception {
            once.createTable();
            for (String expected : List.of("112", "334")) {
                client.transaction("pay").run(() -> {
                    assertEquals(expected, post(mvc, "/pay", "a") + post(mvc, "/pay", "a") + post(mvc, "/pay", "b"));
                    assertEquals("422", post(mvc, "/pay?other", "a"));
                });
            }
        }
    }
}

package defaults;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.net.URI;
import java.util.concurrent.Callable;
import org.springframework.http.ResponseEntity;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;
import treaty.Action;
import treaty.spring.JoinsTransaction;

/** Runs the checks' code in requests, where open-in-view applies. */
@RestController
class Routes {
    /** Of the next request. */
    private static volatile Action<Exception> code;

    /** Returns the URL that runs the code. */
    static String url(String route, Action<Exception> next) {
        code = next;
        return App.URL + route;
    }

    @PostMapping("/public")
    String open(HttpServletRequest request) throws Exception {
        code.run();
        return "filtered " + request.getAttribute("filtered");
    }

    @PostMapping("/joins")
    @JoinsTransaction
    String joins(HttpServletRequest request) throws Exception {
        return open(request);
    }

    @ExceptionHandler
    String envelope(ArithmeticException decline) {
        return decline.getMessage();
    }

    @PostMapping("/callable")
    @JoinsTransaction
    Callable<String> callable() {
        return () -> {
            code.run();
            return "later";
        };
    }

    @PostMapping("/form")
    @JoinsTransaction(once = true)
    void form(@RequestParam String text, HttpServletResponse response) throws Exception {
        code.run();
        response.setContentType("text/plain;charset=UTF-8");
        response.getWriter().print(text);
    }

    @RequestMapping("/redirect")
    ResponseEntity<Void> redirect(@RequestParam int status, @RequestParam URI to) {
        return ResponseEntity.status(status).location(to).build();
    }

    @RequestMapping("/echo")
    String echo(HttpServletRequest request, @RequestBody(required = false) String body) {
        return request.getMethod() + " " + body + " " + request.getHeader("TX-XID") + " "
                + request.getHeader("Authorization");
    }

    /** Starts a stream before its task fails. */
    @PostMapping("/stream")
    @JoinsTransaction
    void stream(HttpServletResponse response) throws Exception {
        flush(response);
        code.run();
    }

    private static void flush(HttpServletResponse response) throws IOException {
        response.getWriter().print("so far");
        response.flushBuffer();
    }
}

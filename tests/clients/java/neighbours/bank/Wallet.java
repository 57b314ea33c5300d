package bank;

import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.net.URI;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicInteger;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.context.annotation.Bean;
import org.springframework.http.HttpStatus;
import org.springframework.http.ResponseEntity;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ResponseStatusException;
import org.springframework.web.servlet.HandlerInterceptor;
import org.springframework.web.servlet.ModelAndView;
import org.springframework.web.servlet.config.annotation.InterceptorRegistry;
import org.springframework.web.servlet.config.annotation.WebMvcConfigurer;
import org.springframework.web.servlet.function.RouterFunction;
import org.springframework.web.servlet.function.ServerResponse;
import org.springframework.web.servlet.mvc.method.annotation.StreamingResponseBody;
import treaty.Barrier;
import treaty.ConflictException;
import treaty.spring.GlobalTransaction;
import treaty.spring.JoinsTransaction;
import treaty.spring.Outside;
import treaty.spring.TreatyRoutes;

/** A callee with each kind of Spring's handlers and login checks. Bank.Errors answers its exceptions with 200. */
@RestController
@ConditionalOnProperty(name = "treaty.enabled", matchIfMissing = true)
class Wallet {
    @Autowired JdbcTemplate db;
    private final AtomicInteger calls = new AtomicInteger();

    @RequestMapping({"/wallet-credit", "/wallet-login-*"}) @JoinsTransaction
    public String credit() {
        return "rows: " + db.update(Bank.CREDIT);
    }

    @RequestMapping("/wallet-later") @JoinsTransaction
    public Callable<String> later() {
        return this::credit;
    }

    @RequestMapping("/wallet-stream") @JoinsTransaction
    public StreamingResponseBody stream() {
        return body -> {
            body.write(' ');
            body.flush();
            credit();
        };
    }

    @RequestMapping("/wallet-sized") @JoinsTransaction
    public void sized(HttpServletResponse response) throws IOException {
        response.setContentLength(1);
        response.getOutputStream().write(' ');
        response.flushBuffer();
        Bank.pause(200);
        credit();
    }

    @RequestMapping("/wallet-large") @JoinsTransaction
    public String large() {
        return credit() + " ".repeat(2 << 20);
    }

    @RequestMapping("/wallet-see-other") @JoinsTransaction
    public ResponseEntity<Void> seeOther() {
        credit();
        return ResponseEntity.status(303).location(URI.create("/wallet-page")).build();
    }

    @RequestMapping("/wallet-moved")
    public ResponseEntity<Void> moved() {
        return ResponseEntity.status(307).location(URI.create("/wallet-credit")).build();
    }

    @RequestMapping("/wallet-conflict") @JoinsTransaction
    public void conflict() {
        if (calls.incrementAndGet() % 2 == 1) {
            throw new ConflictException("held");
        }
        credit();
    }

    @RequestMapping("/wallet-decline") @JoinsTransaction @Transactional
    public void decline() {
        credit();
        throw new ResponseStatusException(HttpStatus.PAYMENT_REQUIRED);
    }

    @ExceptionHandler
    public ResponseEntity<String> declined(ResponseStatusException error) {
        return ResponseEntity.status(error.getStatusCode()).body("declined");
    }

    @RequestMapping("/wallet-page")
    public String page() {
        return "welcome";
    }

    @RequestMapping("/wallet-outside-read") @Outside
    public String outsideRead() {
        return read();
    }

    @RequestMapping("/wallet-read")
    public String read() {
        return "accounts: " + db.queryForObject("SELECT count(*) FROM account", Integer.class);
    }

    @RequestMapping("/wallet-throws")
    public void fail() {
        Bank.decline();
    }

    @RequestMapping("/wallet-too-low") @JoinsTransaction
    public void tooLow() {
        throw new IllegalStateException("the balance is too low");
    }

    @RequestMapping("/wallet-hidden-write")
    public void hiddenWrite() {
        db.execute("DO $$BEGIN " + Bank.CREDIT + "; END$$");
    }

    @RequestMapping("/wallet-forward")
    public ModelAndView forward() {
        return new ModelAndView("forward:/wallet-hidden-write");
    }

    @RequestMapping("/wallet-own-block") @GlobalTransaction
    public void ownBlock() {
        credit();
    }

    @Bean
    static RouterFunction<ServerResponse> walletParticipant(Barrier barrier, JdbcTemplate db) {
        barrier.createTable();
        return TreatyRoutes.participant("/wallet-participant", barrier.participant()
                .onAction(call -> db.update(Bank.CREDIT)).onTry(call -> {
                    throw new NoClassDefFoundError("a bad deploy");
                }));
    }

    @Bean
    static WebMvcConfigurer walletLogin() {
        return new Login();
    }

    private static final class Login implements WebMvcConfigurer, HandlerInterceptor {
        @Override
        public void addInterceptors(InterceptorRegistry registry) {
            registry.addInterceptor(this).addPathPatterns("/wallet-login-*");
        }

        @Override
        public boolean preHandle(HttpServletRequest request, HttpServletResponse response, Object handler)
                throws IOException, ServletException {
            switch (request.getRequestURI()) {
                case "/wallet-login-writes" -> response.getWriter().append("code 401").flush();
                case "/wallet-login-redirects" -> response.sendRedirect("/wallet-page");
                case "/wallet-login-forwards" -> request.getRequestDispatcher("/wallet-page").forward(request, response);
                default -> throw new IllegalStateException("the token has expired");
            }
            return false;
        }
    }
}

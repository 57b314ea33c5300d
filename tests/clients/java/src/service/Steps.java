package service;

import feign.FeignException;
import jakarta.servlet.http.HttpServletResponse;
import java.math.BigDecimal;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.sql.SQLException;
import java.time.Duration;
import java.time.OffsetDateTime;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.UUID;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;
import org.springframework.web.client.RestClientResponseException;
import org.springframework.web.client.RestTemplate;
import treaty.Action;
import treaty.ConflictException;
import treaty.Delivery;
import treaty.Message;
import treaty.RefusedException;
import treaty.RejectedException;
import treaty.RolledBackException;
import treaty.State;
import treaty.Tcc;
import treaty.Treaty;
import treaty.TreatyException;
import treaty.UnavailableException;
import treaty.UnknownOutcomeException;
import treaty.spring.JoinsTransaction;

/** Runs the steps of the cases. */
@RestController
class Steps {
    private static final Map<Class<?>, String> KINDS = Map.of(RolledBackException.class, "rolled_back",
            UnknownOutcomeException.class, "unknown", UnavailableException.class, "unavailable",
            ConflictException.class, "conflict", RejectedException.class, "rejected", RefusedException.class, "refused",
            ApplicationException.class, "application");

    private final BeanFactory beans;
    private final Treaty shared;
    private final RestClient restClient;

    Steps(BeanFactory beans, Treaty shared, RestClient.Builder http) {
        this.beans = beans;
        this.shared = shared;
        this.restClient = http.build();
    }

    @GetMapping("/info")
    Map<String, Object> info() {
        Map<String, Object> info = new HashMap<>(Map.of("hooks", Map.of("postgresql", "postgresql", "mysql", "mysql"),
                "barriers", List.of("postgresql", "mysql"), "variants", Service.VARIANTS,
                "callers", List.of("RestClient", "RestTemplate", "Feign"), "unbound", true, "cancels", true,
                "shop", Service.SHOP_DATABASE, "lacks", List.of("saga_code"), "hooked_barriers", true,
                "receipts", true));
        info.put("once", Service.SHOP_DATABASE);
        return info;
    }

    @PostMapping("/required")
    @JoinsTransaction
    Map<String, Object> required() {
        return Map.of("xid", Treaty.xid());
    }

    @PostMapping("/run")
    @JoinsTransaction(required = false)
    Map<String, Object> run(@RequestBody Map<String, Object> body, HttpServletResponse response) throws Exception {
        Map<String, Object> answer = answer(new Step(body));
        if (body.get("status") instanceof Number status) {
            response.setStatus(status.intValue());
        }
        return answer;
    }

    @PostMapping("/public/run")
    Map<String, Object> runInPublic(@RequestBody Map<String, Object> body, HttpServletResponse response) throws Exception {
        return run(body, response);
    }

    @PostMapping("/once/run")
    @JoinsTransaction(once = true, optional = true)
    Map<String, Object> runOnce(@RequestBody Map<String, Object> body, HttpServletResponse response) throws Exception {
        return run(body, response);
    }

    @ExceptionHandler(DeclinedException.class)
    Map<String, Object> declined() {
        return Map.of("declined", true);
    }

    @PostMapping("/stream/run")
    @JoinsTransaction
    void stream(@RequestBody Map<String, Object> body, HttpServletResponse response) throws Exception {
        response.setContentType("application/json");
        response.getOutputStream().write(' ');
        response.flushBuffer();
        response.getOutputStream().write(shared.json().write(answer(new Step(body))).getBytes(StandardCharsets.UTF_8));
    }

    Map<String, Object> answer(Step request) throws Exception {
        Step options = request.object("client");
        Map<String, Object> answer = new HashMap<>();
        Run run;
        try {
            run = new Run(options.members() == null || options.members().isEmpty() ? shared
                    : Treaty.builder().coordinatorUrl(String.join(",", options.texts("coordinator_url")))
                    .token(options.text("token")).retryTime(options.time("retry_ms"))
                    .json(shared.json()).build());
        } catch (IllegalArgumentException e) {
            return Map.of("results", List.of(), "error", describe(e));
        }
        answer.put("error", null);
        try {
            run.all(request);
        } catch (Exception e) {
            if (request.flag("throws")) {
                throw request.flag("declines") ? new DeclinedException(e) : e;
            }
            answer.put("error", describe(e));
        }
        for (Thread task; (task = run.tasks.poll()) != null;) {
            task.join();
        }
        answer.put("results", run.results);
        return answer;
    }

    private static Map<String, Object> describe(Exception error) {
        Map<String, Object> described = new HashMap<>();
        described.put("code", null);
        described.put("xid", null);
        String kind = null;
        var text = new StringBuilder();
        for (Throwable cause = error; cause != null; cause = cause.getCause()) {
            text.append(cause).append(Arrays.toString(cause.getSuppressed())).append('\n');
            for (Class<?> type : KINDS.keySet()) {
                if (kind == null && type.isInstance(cause)) {
                    kind = KINDS.get(type);
                    described.put("code", cause instanceof TreatyException own ? own.code() : null);
                    described.put("xid", cause instanceof TreatyException own ? own.xid() : null);
                }
            }
            if (kind == null && cause instanceof SQLException sql) {
                kind = "database";
                described.put("code", sql.getErrorCode() == 0 ? sql.getSQLState() : String.valueOf(sql.getErrorCode()));
            }
        }
        described.put("kind", kind == null ? "other" : kind);
        described.put("text", text.toString());
        return described;
    }

    private static final class ApplicationException extends Exception {
        private static final long serialVersionUID = 1L;
    }

    private static final class DeclinedException extends Exception {
        private static final long serialVersionUID = 1L;

        DeclinedException(Exception cause) {
            super(cause);
        }
    }

    private final class Run {
        private final Treaty treaty;
        private final List<Object> results = Collections.synchronizedList(new ArrayList<>());
        private final Queue<Thread> tasks = new ConcurrentLinkedQueue<>();

        Run(Treaty treaty) {
            this.treaty = treaty;
        }

        void all(Step parent) throws Exception {
            for (Step step : parent.objects("steps")) {
                one(step);
            }
        }

        private void one(Step step) throws Exception {
            switch (step.text("do")) {
                case "xid" -> results.add(Treaty.xid());
                case "bind" -> Treaty.join(null, () -> {
                    all(step);
                    return null;
                });
                case "transaction" -> {
                    if (step.time("cancel_ms") == null) {
                        transaction(step);
                    } else {
                        inThread(() -> transaction(step), step.time("cancel_ms"));
                    }
                }
                case "outside" -> Treaty.outside(() -> all(step));
                case "commit" -> treaty.commit(step.text("xid"));
                case "fail" -> throw new ApplicationException();
                case "catch" -> ignoreErrors(step);
                case "task" -> {
                    var task = new Thread(Treaty.wrap(() -> ignoreErrors(step)));
                    task.start();
                    tasks.add(task);
                }
                case "unbound" -> inThread(() -> all(step), Duration.ofDays(1));
                case "leave_open" -> {
                    var db = treaty.hook(Pools.of("POSTGRESQL_PROXY_URL", 1)).getConnection();
                    db.setAutoCommit(false);
                    for (String statement : step.texts("statements")) {
                        db.createStatement().execute(statement);
                    }
                }
                case "sleep" -> Thread.sleep(step.time("wait_ms").toMillis());
                case "call" -> results.add(Boolean.FALSE.equals(step.get("checks")) ? callUnchecked(step) : call(step));
                case "sql" -> sql(step);
                case "query" -> results.add(query(step));
                case "tcc" -> {
                    Tcc branch = treaty.tcc(step.text("url")).data(step.get("data"));
                    step.objects("lock_keys").forEach(
                            lock -> branch.lock(lock.text("table"), lock.texts("key").toArray(String[]::new)));
                    results.add(branch.call(Object.class));
                }
                case "saga" -> {
                    State state = treaty.sagaOf(treaty.json().write(step.get("definition"))).input(step.get("input"))
                            .businessKey(step.text("business_key")).waitFor(step.time("wait_ms")).start();
                    results.add(Map.of("xid", state.xid(), "status", state.status()));
                }
                case "publish" -> results.add(message(step).idempotencyKey(step.text("idempotency_key")).publish());
                case "on_commit" -> {
                    var waiting = treaty.step("confirmed").xid(step.text("xid")).businessKey(step.text("business_key"));
                    switch (step.text("name")) {
                        case "start" -> treaty.sagaOf(treaty.json().write(step.get("definition")))
                                .input(step.get("input")).businessKey(step.text("business_key")).startOnCommit();
                        case "complete" -> waiting.completeOnCommit(step.get("data"));
                        default -> waiting.reason("no thanks").refuseOnCommit("Declined");
                    }
                }
                case "cancel" -> treaty.cancelMessage(step.text("xid"), step.flag("remaining"));
                case "send" -> treaty.send(delivery(step.object("delivery")));
                case "message" -> message(step).send(beans.getBean(Service.Barriers.class).byName().get(step.text("db")),
                        step.text("check"), message -> {
                            Service.work(message.connection(), message.xid(), "sent", step);
                            results.add(message.xid());
                            all(step);
                        });
                default -> throw new IllegalArgumentException("unknown step " + step);
            }
        }

        private void ignoreErrors(Step step) {
            try {
                all(step);
            } catch (Exception ignored) {
                // as the step says
            }
        }

        private void transaction(Step step) throws Exception {
            treaty.transaction(step.text("name")).businessKey(step.text("business_key"))
                    .attempts(step.get("attempts") instanceof Number count ? count.intValue() : 1)
                    .timeout(step.time("timeout_ms")).requiresNew(step.flag("new")).run(() -> {
                        results.add(Treaty.xid());
                        all(step);
                    });
        }

        /** Runs the code in a thread without a context, and interrupts it after the limit. */
        private void inThread(Action<Exception> code, Duration limit) throws Exception {
            var task = new FutureTask<>(() -> {
                code.run();
                return null;
            });
            var thread = new Thread(task);
            thread.start();
            thread.join(limit.toMillis());
            thread.interrupt();
            try {
                task.get();
            } catch (ExecutionException e) {
                throw (Exception) e.getCause();
            }
        }

        private Object callUnchecked(Step step) {
            try {
                return call(step);
            } catch (RestClientResponseException e) {
                return treaty.json().read(e.getResponseBodyAsString(), Object.class);
            } catch (FeignException e) {
                return treaty.json().read(e.contentUTF8(), Object.class);
            }
        }

        @SuppressWarnings("removal") // RestTemplate, in Boot 4
        private Object call(Step step) {
            URI url = URI.create(step.text("url"));
            Object body = step.get("body");
            if ("GET".equals(step.text("method"))) {
                return switch (String.valueOf(step.text("caller"))) {
                    case "RestTemplate" -> beans.getBean(RestTemplate.class).getForObject(url, Object.class);
                    case "Feign" -> beans.getBean(Service.Peer.class).get(url);
                    default -> restClient.get().uri(url).retrieve().body(Object.class);
                };
            }
            return switch (String.valueOf(step.text("caller"))) {
                case "RestTemplate" -> beans.getBean(RestTemplate.class).postForObject(url, body, Object.class);
                case "Feign" -> beans.getBean(Service.Peer.class).post(url, body);
                default -> restClient.post().uri(url).body(body).retrieve().body(Object.class);
            };
        }

        private void sql(Step step) {
            DataSource pool = beans.getBean(step.text("hook"), DataSource.class);
            Runnable statements = () -> step.texts("statements").forEach(statement -> {
                try {
                    new JdbcTemplate(pool).execute(statement);
                } catch (DataAccessException e) {
                    if (!statement.startsWith("/* may fail */")) {
                        throw e;
                    }
                }
            });
            if (step.text("local").equals("auto")) {
                statements.run();
                return;
            }
            new TransactionTemplate(new JdbcTransactionManager(pool)).executeWithoutResult(status -> {
                statements.run();
                if (step.text("local").equals("rollback")) {
                    status.setRollbackOnly();
                }
            });
        }

        private String query(Step step) {
            Object[] values = step.list("values").stream().map(pair -> {
                String text = (String) ((List<?>) pair).get(1);
                return switch ((String) ((List<?>) pair).get(0)) {
                    case "int" -> Integer.valueOf(text);
                    case "decimal" -> new BigDecimal(text);
                    case "uuid" -> UUID.fromString(text);
                    case "time" -> OffsetDateTime.parse(text);
                    case "bool" -> Boolean.valueOf(text);
                    case "json" -> text + " ".repeat(20_000); // too long for a compiled probe
                    default -> text;
                };
            }).toArray();
            DataSource pool = beans.getBean(step.text("hook"), DataSource.class);
            Supplier<String> query = () -> {
                if (step.get("batch") instanceof Number size) {
                    new JdbcTemplate(pool).batchUpdate(step.text("text"), Collections.nCopies(size.intValue(), values));
                    return null;
                }
                return new JdbcTemplate(pool).queryForObject(step.text("text"), String.class, values);
            };
            return step.text("local").equals("auto") ? query.get()
                    : new TransactionTemplate(new JdbcTransactionManager(pool)).execute(status -> query.get());
        }

        private Message message(Step step) {
            Message message = treaty.message(step.text("name")).businessKey(step.text("business_key"))
                    .timeout(step.time("timeout_ms"));
            step.objects("deliveries").forEach(each -> message.add(delivery(each)));
            return message;
        }

        private Delivery delivery(Step step) {
            Duration delay = step.time("deliver_after_ms");
            return Delivery.to(step.text("to"), step.get("data")).key(step.text("key")).delay(delay);
        }
    }
}

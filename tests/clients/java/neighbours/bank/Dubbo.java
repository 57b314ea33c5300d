package bank;

import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.dubbo.common.stream.StreamObserver;
import org.apache.dubbo.config.ApplicationConfig;
import org.apache.dubbo.config.MethodConfig;
import org.apache.dubbo.config.ProtocolConfig;
import org.apache.dubbo.config.ReferenceConfig;
import org.apache.dubbo.config.RegistryConfig;
import org.apache.dubbo.config.ServiceConfig;
import org.apache.dubbo.config.bootstrap.DubboBootstrap;
import org.apache.dubbo.rpc.Filter;
import org.apache.dubbo.rpc.Invocation;
import org.apache.dubbo.rpc.Invoker;
import org.apache.dubbo.rpc.Result;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.core.env.Environment;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import treaty.Barrier;
import treaty.Delivery;
import treaty.Treaty;
import treaty.spring.JoinsTransaction;

/** One service over each of Dubbo's protocols, with the default failover. */
@RestController
@ConditionalOnProperty("bank.dubbo")
public class Dubbo {
    private final Map<String, Credits> references = new ConcurrentHashMap<>();
    private final AtomicInteger calls = new AtomicInteger();
    @Autowired JdbcTemplate db;
    @Autowired TransactionTemplate local;
    @Autowired Treaty treaty;
    @Autowired Barrier barrier;
    @Autowired Environment environment;

    public interface Credits {
        void credit(String protocol, String how);

        CompletableFuture<String> later();

        void slow();

        void oneWay();

        String optional();

        void unjoined();

        void read();

        CompletableFuture<String> quote();

        void quotes(String item, StreamObserver<String> prices);
    }

    /** An application's filter, which answers some exceptions with a result. */
    public static class Codes implements Filter {
        @Override
        public Result invoke(Invoker<?> next, Invocation call) {
            return next.invoke(call).whenCompleteWithContext((result, failure) -> {
                if (call.getMethodName().equals("credit") && call.getArguments()[1].toString().startsWith("coded-")) {
                    result.setException(null);
                }
            });
        }
    }

    public class Provider implements Credits {
        @Override @JoinsTransaction
        public void credit(String protocol, String how) {
            switch (how) {
                case "relay" -> references.get(protocol).credit(protocol, "plain");
                case "relay-outside" -> Treaty.outside(() -> references.get(protocol).credit(protocol, "plain"));
                case "early" -> later();
                case "early-failure" -> CompletableFuture.runAsync(Treaty.wrap(() -> {
                    Bank.pause(500);
                    Bank.decline();
                }));
                case "caught", "coded-error" -> Bank.decline();
                case "declined" -> local.executeWithoutResult(status -> {
                    db.update(Bank.CREDIT);
                    Bank.decline();
                });
                case "half-done" -> {
                    db.update(Bank.CREDIT);
                    Bank.decline();
                }
                case "conflict", "coded-conflict" -> db.execute(calls.incrementAndGet() > 1 ? Bank.CREDIT
                        : "DO 'BEGIN RAISE serialization_failure; END'");
                default -> db.update(Bank.CREDIT);
            }
        }

        @Override @JoinsTransaction
        public CompletableFuture<String> later() {
            return CompletableFuture.supplyAsync(() -> "rows: " + db.update(Bank.CREDIT),
                    Treaty.wrapExecutor(CompletableFuture.delayedExecutor(100, TimeUnit.MILLISECONDS)));
        }

        @Override @JoinsTransaction
        public void slow() {
            System.out.println("slow has run");
            db.update(Bank.CREDIT);
            Bank.pause(5000);
        }

        @Override @JoinsTransaction
        public void oneWay() {
            db.update(Bank.CREDIT);
        }

        @Override @JoinsTransaction(required = false)
        public String optional() {
            db.update(Bank.CREDIT);
            return "xid " + Treaty.xid();
        }

        @Override
        public CompletableFuture<String> quote() {
            return CompletableFuture.completedFuture("10");
        }

        @Override
        public void quotes(String item, StreamObserver<String> prices) {
            prices.onNext("10");
            prices.onCompleted();
        }

        @Override
        public void read() {
            db.execute("SELECT balance FROM account");
        }

        @Override
        public void unjoined() {
            db.update(Bank.CREDIT);
        }
    }

    private record First(CompletableFuture<String> value) implements StreamObserver<String> {
        @Override
        public void onNext(String next) {
            value.complete(next);
        }

        @Override
        public void onError(Throwable error) {
            value.completeExceptionally(error);
        }

        @Override
        public void onCompleted() {
            value.complete("none");
        }
    }

    @PostMapping("/dubbo-start")
    public void start() {
        System.setProperty("dubbo.protocol.triple.rest.enabled", "false"); // it does not start on Spring Boot 4
        var application = new ApplicationConfig("bank");
        application.setQosEnable(false);
        var service = new ServiceConfig<Credits>();
        service.setInterface(Credits.class);
        service.setRef(new Provider());
        service.setFilter("codes,treaty-provider");
        var dubbo = DubboBootstrap.getInstance().application(application).registry(new RegistryConfig("N/A"));
        for (String name : List.of("dubbo", "tri")) {
            var protocol = new ProtocolConfig(name, environment.getRequiredProperty("bank." + name, Integer.class));
            protocol.setHost("dubbo.test");
            dubbo.protocol(protocol);
        }
        dubbo.service(service).start();
        for (String name : List.of("dubbo", "tri", "injvm")) {
            var slow = new MethodConfig();
            slow.setName("slow");
            slow.setTimeout(500);
            var oneWay = new MethodConfig();
            oneWay.setName("oneWay");
            oneWay.setReturn(false);
            var reference = new ReferenceConfig<Credits>();
            reference.setInterface(Credits.class);
            reference.setFilter("treaty-consumer");
            reference.setTimeout(30_000);
            reference.setMethods(List.of(slow, oneWay));
            reference.setScope(name.equals("injvm") ? "local" : "remote");
            if (!name.equals("injvm")) {
                reference.setUrl(name + "://dubbo.test:" + environment.getProperty("bank." + name));
            }
            references.put(name, reference.get());
        }
    }

    @PostMapping("/dubbo/{protocol}/behind-barrier")
    public void behindBarrier(@PathVariable String protocol, boolean writes) {
        String url = environment.getProperty("bank.url");
        Credits credits = references.get(protocol);
        Runnable call = writes ? credits::optional : credits::read;
        treaty.message("credit").add(Delivery.to(url + "/wallet-participant", null))
                .send(barrier, url + "/check", message -> call.run());
    }

    /** The debit comes last, so it shows that the thread is still in its transaction. */
    @PostMapping("/dubbo/{protocol}/{how}")
    public String transfer(@PathVariable String protocol, @PathVariable String how, boolean fails) {
        Credits credits = references.get(protocol);
        calls.set(0);
        return treaty.transaction("dubbo").attempts(2).call(() -> {
            String answer = "paid";
            try {
                switch (how) {
                    case "unawaited" -> credits.later();
                    case "local" -> local.executeWithoutResult(status -> credits.credit(protocol, "plain"));
                    case "quote" -> credits.quote().join();
                    case "quotes" -> {
                        var price = new CompletableFuture<String>();
                        credits.quotes("tea", new First(price));
                        answer = price.join();
                    }
                    case "chained" -> credits.quote().thenApplyAsync(price -> credits.optional(),
                            task -> new Thread(task).start()).join();
                    case "slow" -> credits.slow();
                    case "one-way" -> credits.oneWay();
                    case "unjoined" -> credits.unjoined();
                    case "read" -> credits.read();
                    case "optional" -> answer = Treaty.callOutside(credits::optional);
                    case "no-xid" -> Treaty.outside(() -> credits.credit(protocol, "plain"));
                    default -> credits.credit(protocol, how);
                }
            } catch (RuntimeException e) {
                if (!List.of("caught", "slow", "declined", "half-done", "coded-error", "coded-conflict").contains(how)) {
                    throw e;
                }
            }
            db.update(Bank.DEBIT);
            return fails ? Bank.decline() : answer;
        });
    }
}

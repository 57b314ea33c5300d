import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ManagedChannelBuilder;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.MethodDescriptor.MethodType;
import io.grpc.ServerServiceDefinition;
import io.grpc.Status;
import io.grpc.StatusException;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.stub.ClientCalls;
import io.grpc.stub.MetadataUtils;
import io.grpc.stub.ServerCalls;
import io.grpc.stub.StreamObserver;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.postgresql.ds.PGSimpleDataSource;
import treaty.Treaty;
import treaty.grpc.TreatyClientInterceptor;
import treaty.grpc.TreatyServerInterceptor;
import treaty.internal.Json;

/**
 * The probe for grpc-java; see README.md. The steps `early` and `decline` answer and go on, as a transactional method
 * does before its commit.
 */
final class Probe implements MethodDescriptor.Marshaller<String> {
    private static final Map<String, MethodType> TYPES = Map.of("Unary", MethodType.UNARY,
            "Upload", MethodType.CLIENT_STREAMING, "Download", MethodType.SERVER_STREAMING, "Chat", MethodType.BIDI_STREAMING);
    private static final Treaty CLIENT = Treaty.builder().build();
    private static final Map<String, Channel> CHANNELS = new ConcurrentHashMap<>();
    private static final List<Connection> KEPT = new CopyOnWriteArrayList<>();
    /** grpc-java takes a number only as a Double or a String. */
    private static final Map<String, Object> SERVICE_CONFIG = Json.parseObject(
            System.getenv().getOrDefault("SERVICE_CONFIG", "{}").replaceAll(": *(\\d+)", ":\"$1\""));
    private static DataSource database;

    private record Observer(Consumer<String> next, Consumer<Throwable> error, Runnable end) implements StreamObserver<String> {
        @Override
        public void onNext(String message) {
            next.accept(message);
        }

        @Override
        public void onError(Throwable cause) {
            error.accept(cause);
        }

        @Override
        public void onCompleted() {
            end.run();
        }
    }

    @Override
    public InputStream stream(String message) {
        return new ByteArrayInputStream(message.getBytes());
    }

    @Override
    public String parse(InputStream message) {
        try {
            return new String(message.readAllBytes());
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    private static MethodDescriptor<String, String> method(String name) {
        return MethodDescriptor.newBuilder(new Probe(), new Probe()).setFullMethodName(name)
                .setType(TYPES.get(name.split("/")[1])).build();
    }

    private static Metadata metadata(Map<String, String> pairs) {
        var metadata = new Metadata();
        pairs.forEach((key, value) -> metadata.put(Metadata.Key.of(key, Metadata.ASCII_STRING_MARSHALLER), value));
        return metadata;
    }

    private static String reply() {
        return Objects.requireNonNullElse(Treaty.xid(), "outside");
    }

    private static void call(Map<String, Object> step) {
        Channel channel = CHANNELS.computeIfAbsent(Json.text(step, "address"), address -> ManagedChannelBuilder
                .forTarget(address).usePlaintext().defaultServiceConfig(SERVICE_CONFIG).intercept(new TreatyClientInterceptor(),
                        MetadataUtils.newAttachHeadersInterceptor(metadata(Map.of("tx-xid", "stale:1:1", "own", "kept")))).build());
        var method = method(Json.text(step, "method").substring(1));
        var options = CallOptions.DEFAULT.withDeadlineAfter(((Number) step.get("timeout_ms")).longValue(), TimeUnit.MILLISECONDS);
        List<String> requests = ((List<?>) step.get("requests")).stream().map(String.class::cast).toList();
        if (step.get("mode").equals("detach")) {
            ClientCalls.futureUnaryCall(channel.newCall(method, options), requests.get(0));
        } else if (step.get("mode").equals("abandon")) {
            ClientCalls.blockingServerStreamingCall(channel, method, options, requests.get(0)).next();
        } else if (method.getType() == MethodType.UNARY) {
            ClientCalls.blockingUnaryCall(channel, method, options, requests.get(0));
        } else if (method.getType() == MethodType.SERVER_STREAMING) {
            ClientCalls.blockingServerStreamingCall(channel, method, options, requests.get(0)).forEachRemaining(reply -> { });
        } else {
            observe(channel.newCall(method, options), requests);
        }
    }

    private static void observe(ClientCall<String, String> call, List<String> requests) {
        List<String> xids = new CopyOnWriteArrayList<>(List.of(reply()));
        var done = new CompletableFuture<String>();
        var stream = ClientCalls.asyncBidiStreamingCall(call,
                new Observer(message -> xids.add(reply()), done::completeExceptionally, () -> done.complete(reply())));
        requests.forEach(stream::onNext);
        stream.onCompleted();
        if (!xids.stream().allMatch(done.join()::equals)) {
            throw new IllegalStateException("the callbacks ran in " + xids);
        }
    }

    private static void sql(String text, boolean commits) {
        try {
            Connection connection = database.getConnection();
            KEPT.add(connection);
            try (Connection closing = commits ? connection : null) {
                connection.setAutoCommit(closing != null);
                connection.createStatement().execute(text);
            }
        } catch (SQLException e) {
            throw new IllegalStateException(e);
        }
    }

    /** Serves one call. */
    private static final class Handler {
        private final StreamObserver<String> replies;
        private boolean answered;

        Handler(StreamObserver<String> replies) {
            this.replies = replies;
        }

        Handler run(String request) {
            try {
                steps(answered ? List.of() : Json.parse(request));
            } catch (StatusException e) {
                answered = true;
                replies.onError(e);
            }
            return this;
        }

        Handler send() {
            if (!answered) {
                replies.onNext(reply());
            }
            return this;
        }

        void end() {
            if (!answered) {
                answered = true;
                replies.onCompleted();
            }
        }

        private void steps(Object steps) throws StatusException {
            for (Object item : (List<?>) steps) {
                Map<String, Object> step = Json.members(item);
                switch (Json.text(step, "op")) {
                    case "sql" -> sql(Json.text(step, "text"), true);
                    case "spawn" -> new Thread(Treaty.wrap(() -> sql(Json.text(step, "text"), true))).start();
                    case "open" -> sql(Json.text(step, "text"), false);
                    case "fail" -> throw Status.OUT_OF_RANGE.asException(metadata(Map.of("own", "kept")));
                    case "catch" -> {
                        try {
                            steps(step.get("steps"));
                        } catch (RuntimeException ignored) { }
                    }
                    case "block" -> CLIENT.transaction("probe").attempts(10).run(() -> steps(step.get("steps")));
                    case "outside" -> Treaty.outside(() -> steps(step.get("steps")));
                    case "unbound" -> CompletableFuture.runAsync(() -> run(Json.write(step.get("steps"))),
                            task -> new Thread(task).start()).join();
                    case "decline" -> {
                        answered = true;
                        replies.onError(Status.OUT_OF_RANGE.asException());
                    }
                    case "early" -> send().end();
                    default -> call(step);
                }
            }
        }
    }

    private static ServerServiceDefinition service(String name) {
        return ServerServiceDefinition.builder(name)
                .addMethod(method(name + "/Unary"), ServerCalls.asyncUnaryCall(
                        (request, replies) -> new Handler(replies).run(request).send().end()))
                .addMethod(method(name + "/Download"), ServerCalls.asyncServerStreamingCall(
                        (request, replies) -> new Handler(replies).send().run(request).send().end()))
                .addMethod(method(name + "/Upload"), ServerCalls.asyncClientStreamingCall(replies -> {
                    var handler = new Handler(replies);
                    return new Observer(handler::run, error -> { }, () -> handler.send().end());
                }))
                .addMethod(method(name + "/Chat"), ServerCalls.asyncBidiStreamingCall(replies -> {
                    var handler = new Handler(replies);
                    return new Observer(request -> handler.run(request).send(), error -> { }, handler::end);
                })).build();
    }

    public static void main(String[] arguments) throws IOException, InterruptedException {
        URI url = URI.create(System.getenv("DATABASE_URL"));
        var source = new PGSimpleDataSource();
        source.setUrl("jdbc:postgresql://" + url.getHost() + ":" + url.getPort() + url.getPath() + "?user=" + url.getUserInfo());
        database = CLIENT.hook(source);
        NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", Integer.parseInt(System.getenv("PORT"))))
                .addServices(List.of(service("Join"), service("May"), service("Public")))
                .intercept(TreatyServerInterceptor.join(System.getenv("JOIN")).mayJoin("/May/", "/Public/Chat")
                        .hold(Duration.ofSeconds(4)))
                .build().start().awaitTermination();
    }
}

package treaty.internal;

import java.util.Deque;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;
import java.util.function.Supplier;
import treaty.Treaty;

/**
 * Finds the client for code that is given none, such as a gRPC interceptor outside a block. That is the framework's
 * client, or else the first one that was built, until it is closed, or else one from the environment.
 */
public final class Clients {
    /** The newest application context comes first. A supplier returns null if it has no single client. */
    public static final Deque<Supplier<Treaty>> OF_FRAMEWORKS = new ConcurrentLinkedDeque<>();

    private static final AtomicReference<Treaty> FIRST = new AtomicReference<>();
    private static volatile Function<Treaty, Coordinator> coordinatorOf;
    private static volatile Treaty ofEnvironment;

    private Clients() { }

    /** The function keeps the coordinator out of the client's public API. */
    public static void add(Treaty client, Function<Treaty, Coordinator> getter) {
        coordinatorOf = getter;
        FIRST.compareAndSet(null, client);
    }

    public static void remove(Treaty client) {
        FIRST.compareAndSet(client, null);
    }

    public static Coordinator coordinator() {
        Supplier<Treaty> framework = OF_FRAMEWORKS.peekFirst();
        Treaty client = framework == null ? null : framework.get();
        client = client != null ? client : FIRST.get();
        client = client != null ? client : ofEnvironment;
        if (client == null) {
            client = Treaty.builder().build();
            remove(client); // the application may still build its own
            ofEnvironment = client;
        }
        return coordinatorOf.apply(client);
    }
}

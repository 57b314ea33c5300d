package treaty.jdbc;

import java.lang.System.Logger.Level;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import javax.sql.DataSource;
import treaty.internal.Context;
import treaty.internal.Coordinator;
import treaty.internal.Scope;

/** What the connections of one pool share. */
public final class Hook {
    private final Coordinator coordinator;
    private final boolean outsideByDefault;
    /** The JDBC URLs that lead to a supported capture. A routing DataSource has several. */
    private final Set<String> direct = ConcurrentHashMap.newKeySet();
    private final Map<String, LastJoin> lastJoins = new ConcurrentHashMap<>();
    private final ProbeCache compiledProbes = new ProbeCache();
    private final Map<String, WritingRoutines> writingRoutines = new ConcurrentHashMap<>();
    private final AtomicBoolean warnedOfWrapper = new AtomicBoolean();

    /** How the last join at a URL has answered. From `trustedAtNs` on, that serves as a guess about the next one. */
    record LastJoin(String answer, long trustedAtNs) { }

    /** Marks a hooked connection, so that a second hook around it leaves it alone. */
    public interface Hooked { }

    public Hook(Coordinator coordinator, boolean outsideByDefault) {
        this.coordinator = coordinator;
        this.outsideByDefault = outsideByDefault;
    }

    public DataSource wrap(DataSource pool) {
        return Forwarder.proxy(new Forwarder(pool) {
            @Override
            Object call(Object proxy, Method method, Object[] arguments) throws SQLException {
                if (method.getName().equals("createConnectionBuilder")) {
                    throw new SQLFeatureNotSupportedException("a hooked DataSource has no ConnectionBuilder");
                }
                Object result = forward(method, arguments);
                return result instanceof Connection connection ? hook(connection) : result;
            }
        }, DataSource.class);
    }

    /** In a DSTransactional method, dynamic-datasource commits below its own wrapper, so the hook must go there. */
    private Connection hook(Connection connection) {
        Class<?> type = connection.getClass();
        if (type.getName().equals("com.baomidou.dynamic.datasource.tx.ConnectionProxy")) {
            try {
                var below = (Connection) type.getMethod("getConnection").invoke(connection);
                if (!(below instanceof Hooked)) {
                    type.getMethod("setConnection", Connection.class).invoke(connection, HookedConnection.wrap(this, below));
                }
                return connection;
            } catch (ReflectiveOperationException e) {
                if (!warnedOfWrapper.getAndSet(true)) {
                    Coordinator.LOG.log(Level.WARNING, "this version of dynamic-datasource commits past the hook, which"
                            + " capture refuses; hook each of its pools with treaty.hook(pool): " + e);
                }
            }
        }
        return HookedConnection.wrap(this, connection);
    }

    /**
     * Returns whether code outside a block may have changed the connection's session since the checkout. A block's
     * next attempt would not repeat that change on another connection. Without a hook, nothing is known.
     */
    public static boolean isPinned(Connection connection) throws SQLException {
        return !connection.isWrapperFor(Hooked.class)
                || ((HookedConnection) Proxy.getInvocationHandler(connection.unwrap(Hooked.class))).isPinned();
    }

    /**
     * Cancels the statement that another thread runs on PostgreSQL, which would ignore a disconnect meanwhile.
     * The connection need not have a hook.
     */
    public static void cancelStatement(Connection connection) throws SQLException {
        try {
            Postgres.cancelStatement(belowHooks(connection));
        } catch (NoClassDefFoundError ignored) {
            // the application has no pgJDBC
        }
    }

    /** Closes the socket of a connection that another thread uses. The connection need not have a hook. */
    public static void abort(Connection connection) throws SQLException {
        try {
            connection.abort(Runnable::run);
        } catch (SecurityException e) { // an older pgJDBC, such as 42.7.4, asks for a permission, which Java 25 refuses
            Postgres.abort(belowHooks(connection));
        }
    }

    /** The hook's own unwrap() runs SQL, which would wait for a running statement. */
    private static Connection belowHooks(Connection connection) throws SQLException {
        while (connection.isWrapperFor(Hooked.class)) {
            connection = ((HookedConnection) Proxy.getInvocationHandler(connection.unwrap(Hooked.class))).inner();
        }
        return connection;
    }

    Set<String> direct() {
        return direct;
    }

    Map<String, LastJoin> lastJoins() {
        return lastJoins;
    }

    ProbeCache compiledProbes() {
        return compiledProbes;
    }

    WritingRoutines writingRoutines(String url) {
        return writingRoutines.computeIfAbsent(url, absent -> new WritingRoutines());
    }

    /** Returns the thread's context, with this hook's defaults. */
    Context context() {
        Context context = Context.current();
        return new Context(outsideByDefault && context.scope() == Scope.UNBOUND ? Scope.OUTSIDE : context.scope(),
                context.coordinator(), null);
    }

    /** Returns the transaction that waits for the thread's outside code, which must not wait for its rows, or null. */
    String outsideOf() {
        Context outer = Context.enclosing();
        return outer == null ? null : outer.scope().xid();
    }

    Coordinator coordinator(Context context) {
        return context.coordinator() == null ? coordinator : context.coordinator();
    }
}

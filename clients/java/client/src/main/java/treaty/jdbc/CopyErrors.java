package treaty.jdbc;

import java.lang.reflect.Method;
import java.sql.SQLException;
import org.postgresql.copy.CopyIn;
import org.postgresql.copy.CopyManager;
import org.postgresql.copy.CopyOut;
import org.postgresql.core.BaseConnection;
import org.postgresql.core.QueryExecutor;

/**
 * Shows a direct session the errors of COPY FROM on an unwrapped connection. It wraps that connection, its executor,
 * by which each CopyManager starts a COPY, and the COPY itself.
 */
final class CopyErrors extends Forwarder {
    private final DirectSession session;
    /** Null unless the target is a COPY. */
    private final Session.ErrorWait wait;

    private CopyErrors(Object target, DirectSession session, Session.ErrorWait wait) {
        super(target);
        this.session = session;
        this.wait = wait;
    }

    /** Returns null if the application has asked for pgJDBC's connection as a class, which no wrapper can be. */
    static Object watch(Object driverObject, Class<?> type, DirectSession session) {
        return !(driverObject instanceof BaseConnection) ? driverObject
                : !type.isAssignableFrom(BaseConnection.class) ? null
                : proxy(new CopyErrors(driverObject, session, null), BaseConnection.class);
    }

    @Override
    Object call(Object proxy, Method method, Object[] arguments) throws SQLException {
        switch (method.getName()) {
            case "getCopyAPI":
                return new CopyManager((BaseConnection) proxy);
            case "getQueryExecutor":
                return proxy(new CopyErrors(forward(method, arguments), session, null), QueryExecutor.class);
            case "startCopy":
                Session.ErrorWait ofCopy = session.startCopy((String) arguments[0]);
                Object copy = forward(method, arguments);
                return ofCopy == null || !(copy instanceof CopyIn) || copy instanceof CopyOut ? copy
                        : proxy(new CopyErrors(copy, session, ofCopy), CopyIn.class);
            default:
                return wait == null ? forward(method, arguments) : callCopy((CopyIn) proxy, method, arguments);
        }
    }

    private Object callCopy(CopyIn copy, Method method, Object[] arguments) throws SQLException {
        Object result;
        try {
            result = forward(method, arguments);
        } catch (SQLException e) {
            throw copy.isActive() ? e : session.fetchFailed(e, wait); // an active COPY would block the wait's queries
        }
        if (method.getName().equals("endCopy")) {
            session.releaseRewind();
        }
        return result;
    }
}

package treaty.jdbc;

import java.lang.reflect.Method;
import java.sql.Array;
import java.sql.PreparedStatement;
import java.time.temporal.Temporal;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.UUID;
import java.util.stream.Stream;

/** Records the parameters of a PreparedStatement, so that a probe's EXPLAIN can have the same. JDBC has no getters. */
final class Parameters {
    private static final int COPIED_BYTES_MAX = 4096;
    private static final Setter UNKNOWN = new Setter(null, null);

    private final Map<Integer, Setter> setters = new HashMap<>();

    private record Setter(Method method, Object[] arguments) { }

    /** Notes any successful call to the statement. Unless it `keeps` a parameter, that is unknown. */
    void note(Method method, Object[] arguments, boolean keeps) {
        String name = method.getName();
        if (name.equals("clearParameters")) {
            setters.clear();
        } else if (name.equals("registerOutParameter")) {
            setters.put(0, UNKNOWN);
        } else if (method.getDeclaringClass() == PreparedStatement.class && name.startsWith("set")) {
            Object[] copies = keeps ? Stream.of(arguments).map(Parameters::copyOf).toArray() : null;
            setters.put((Integer) arguments[0],
                    keeps && !Arrays.asList(copies).contains(UNKNOWN) ? new Setter(method, copies) : UNKNOWN);
        }
    }

    /** The application may change a value once it has set it. A stream or a LOB cannot be sent twice. */
    private static Object copyOf(Object value) {
        if (value == null || value instanceof String || value instanceof Number || value instanceof Boolean
                || value instanceof Character || value instanceof UUID || value instanceof Temporal
                || value instanceof Enum || value instanceof Array) {
            return value;
        } else if (value instanceof byte[] bytes) {
            return bytes.length <= COPIED_BYTES_MAX ? bytes.clone() : UNKNOWN;
        } else if (value instanceof String[] || value instanceof Number[] || value instanceof UUID[]) {
            return ((Object[]) value).clone();
        }
        try { // a Timestamp, a Calendar or a PGobject
            return value instanceof Cloneable ? value.getClass().getMethod("clone").invoke(value) : UNKNOWN;
        } catch (ReflectiveOperationException e) {
            return UNKNOWN;
        }
    }

    Parameters copy() {
        var copy = new Parameters();
        copy.setters.putAll(setters);
        return copy;
    }

    /** Returns false unless all parameters are set. */
    boolean applyTo(PreparedStatement statement) {
        try {
            for (Setter setter : setters.values()) {
                // pgJDBC's Array has no text once it is freed, and would be sent as NULL.
                if (setter == UNKNOWN || setter.arguments()[1] instanceof Array array && array.toString() == null) {
                    return false;
                }
                setter.method().invoke(statement, setter.arguments());
            }
            return true;
        } catch (ReflectiveOperationException e) {
            return false;
        }
    }
}

package treaty.jdbc;

import java.lang.reflect.Method;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.sql.Array;
import java.sql.Date;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Time;
import java.sql.Timestamp;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.OffsetTime;
import java.time.temporal.Temporal;
import java.util.Arrays;
import java.util.Calendar;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.UUID;

/** Records the parameters of a PreparedStatement, for probes and to recognize a repeat. JDBC has no getters. */
final class Parameters {
    /** Of a compiled probe's text, and of its values together. */
    static final int COMPILED_LENGTH_MAX = 16 * 1024;
    /** Capture compiles no text with more parameters. */
    private static final int COMPILED_COUNT_MAX = 100;
    /** For these exact classes, the type that pgJDBC declares does not depend on the value. */
    private static final Set<Class<?>> COMPILED_CLASSES = Set.of(String.class, Character.class, Boolean.class, Byte.class,
            Short.class, Integer.class, Long.class, Float.class, Double.class, BigInteger.class, BigDecimal.class,
            UUID.class, Date.class, Time.class, Timestamp.class, LocalDate.class, LocalTime.class, LocalDateTime.class,
            OffsetTime.class, OffsetDateTime.class, byte[].class, String[].class, Short[].class, Integer[].class,
            Long[].class, UUID[].class);
    private static final int COPIED_BYTES_MAX = 4096;
    private static final Setter UNKNOWN = new Setter(null, null);

    private final Map<Integer, Setter> setters = new HashMap<>();
    /** The indexes of the values that the driver may be able to send only once. */
    private final Set<Integer> streams = new HashSet<>();

    private record Setter(Method method, Object[] arguments) { }

    /** Notes any successful call to the statement. */
    void note(Method method, Object[] arguments) {
        String name = method.getName();
        if (name.equals("clearParameters")) {
            setters.clear();
            streams.clear();
        } else if (name.equals("registerOutParameter")) {
            setters.put(0, UNKNOWN);
        } else if (method.getDeclaringClass() == PreparedStatement.class && name.startsWith("set")) {
            var copies = new Object[arguments.length];
            Arrays.setAll(copies, index -> copyOf(arguments[index]));
            boolean isUnknown = Arrays.asList(copies).contains(UNKNOWN);
            setters.put((Integer) arguments[0], isUnknown ? UNKNOWN : new Setter(method, copies));
            if (isUnknown && !(arguments[1] instanceof byte[])) {
                streams.add((Integer) arguments[0]);
            } else {
                streams.remove(arguments[0]);
            }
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
        copy.streams.addAll(streams);
        return copy;
    }

    /** Returns whether the statement sends the same values if it is executed again. */
    boolean canResend() {
        return streams.isEmpty();
    }

    /** Returns the setters' arguments in order, or null if one is unknown. */
    Object[] values() {
        return setters.containsValue(UNKNOWN) ? null
                : new TreeMap<>(setters).values().stream().map(Setter::arguments).toArray();
    }

    int count() {
        return setters.size();
    }

    /** Returns all that decides which types the driver declares, or null if a compiled probe cannot serve the values. */
    String signature() throws SQLException {
        var signature = new StringBuilder();
        long length = 0;
        for (int index = 1; index <= count(); index++) {
            Setter setter = setters.getOrDefault(index, UNKNOWN);
            if (setter == UNKNOWN || index > COMPILED_COUNT_MAX) {
                return null;
            }
            Object[] arguments = setter.arguments();
            Object value = arguments[1];
            signature.append(';').append(setter.method().getName()).append(' ');
            if (value == null || setter.method().getName().equals("setNull")) {
                signature.append(value);
            } else if (COMPILED_CLASSES.contains(value.getClass()) || value instanceof Enum) {
                signature.append(value.getClass().getName());
            } else if (value.getClass().getName().equals("org.postgresql.jdbc.PgArray") && value.toString() != null) {
                signature.append(((Array) value).getBaseTypeName()).append("[]");
            } else {
                return null;
            }
            if (arguments.length > 2 && arguments[2] instanceof Integer targetType) {
                signature.append(' ').append(targetType);
            } else if (arguments.length > 2 && arguments[2] != null && !(arguments[2] instanceof Calendar)) {
                return null; // the name of a type
            }
            length += value instanceof byte[] bytes ? 2 * bytes.length
                    : (value instanceof Object[] items ? Arrays.toString(items) : String.valueOf(value)).length();
        }
        return length <= COMPILED_LENGTH_MAX ? signature.toString() : null;
    }

    /** Returns false unless all parameters are set. */
    boolean applyTo(PreparedStatement statement) {
        return applyTo(statement, 0);
    }

    /** The same for a text that has `shift` parameters before these. */
    boolean applyTo(PreparedStatement statement, int shift) {
        try {
            for (Setter setter : setters.values()) {
                // pgJDBC's Array has no text once it is freed, and would be sent as NULL.
                if (setter == UNKNOWN || setter.arguments()[1] instanceof Array array && array.toString() == null) {
                    return false;
                }
                Object[] arguments = setter.arguments().clone();
                arguments[0] = (Integer) arguments[0] + shift;
                setter.method().invoke(statement, arguments);
            }
            return true;
        } catch (ReflectiveOperationException e) {
            return false;
        }
    }
}

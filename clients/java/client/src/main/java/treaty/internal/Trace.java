package treaty.internal;

import java.lang.System.Logger.Level;

/** Reads OpenTelemetry's current span by reflection, because the application may lack that library. */
public final class Trace {
    private static final Class<?> SPAN = find("Span");
    private static final Class<?> CONTEXT = find("SpanContext");
    private static final Class<?> FLAGS = find("TraceFlags");

    private Trace() { }

    /** Returns the span's W3C header, or null without a valid span. */
    public static String traceparent() {
        if (SPAN == null || CONTEXT == null || FLAGS == null) {
            return null;
        }
        try {
            Object context = call(SPAN, call(SPAN, null, "current"), "getSpanContext");
            if (!Boolean.TRUE.equals(call(CONTEXT, context, "isValid"))) {
                return null;
            }
            return "00-" + call(CONTEXT, context, "getTraceId") + "-" + call(CONTEXT, context, "getSpanId")
                    + "-" + call(FLAGS, call(CONTEXT, context, "getTraceFlags"), "asHex");
        } catch (ReflectiveOperationException | LinkageError e) {
            Coordinator.LOG.log(Level.DEBUG, "cannot read OpenTelemetry's current span, so no trace is joined", e);
            return null;
        }
    }

    private static Object call(Class<?> type, Object target, String method) throws ReflectiveOperationException {
        return type.getMethod(method).invoke(target);
    }

    private static Class<?> find(String name) {
        try {
            return Class.forName("io.opentelemetry.api.trace." + name);
        } catch (ClassNotFoundException | LinkageError e) {
            return null;
        }
    }
}

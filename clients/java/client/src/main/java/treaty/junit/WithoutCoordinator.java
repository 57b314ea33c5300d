package treaty.junit;

import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import treaty.internal.TestMode;

/**
 * The JUnit extension for unit tests without a coordinator. It undoes nothing: test rollbacks under {@code treaty dev}.
 *
 * <p>A block runs its code once, the hooks pass statements on unchanged, and calls need no receipts. Each test has a new
 * {@link Recorder}, which it can take as a parameter. The mode covers the whole JVM, so no test may run in parallel.
 */
public final class WithoutCoordinator
        implements BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AfterAllCallback, ParameterResolver {
    private static final ExtensionContext.Namespace NAMESPACE = ExtensionContext.Namespace.create(WithoutCoordinator.class);

    /** The mode of a class or a test, and that of the class around it, or null. */
    private record Frame(Recorder recorder, TestMode mode, TestMode outer) { }

    /** Covers the start of Spring's context, which may run SQL. */
    @Override
    public void beforeAll(ExtensionContext context) {
        enter(context, null);
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        enter(context, context.getRequiredTestClass().getName() + "." + context.getRequiredTestMethod().getName());
    }

    @Override
    public void afterEach(ExtensionContext context) {
        leave(context);
    }

    @Override
    public void afterAll(ExtensionContext context) {
        leave(context);
    }

    /** A constructor gets none, because it runs before its test has a recorder. */
    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == Recorder.class && context.getTestMethod().isPresent()
                && parameter.getTarget().isPresent();
    }

    @Override
    public Recorder resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return context.getStore(NAMESPACE).get(Frame.class, Frame.class).recorder();
    }

    private static void enter(ExtensionContext context, String testName) {
        Frame outer = context.getStore(NAMESPACE).get(Frame.class, Frame.class);
        var recorder = new Recorder();
        var mode = new TestMode(recorder::answer, testName);
        var frame = new Frame(recorder, mode, outer == null ? null : outer.mode());
        if (!TestMode.CURRENT.compareAndSet(frame.outer(), frame.mode())) {
            throw new IllegalStateException("Treaty's test mode is already on for another test; it covers the whole JVM,"
                    + " so mark this class @Isolated");
        }
        // A second registration of the extension must still restore the first one's outer mode.
        Frame first = context.getStore(NAMESPACE).remove(Frame.class, Frame.class);
        context.getStore(NAMESPACE).put(Frame.class, first == null ? frame : new Frame(recorder, frame.mode(), first.outer()));
    }

    private static void leave(ExtensionContext context) {
        Frame frame = context.getStore(NAMESPACE).remove(Frame.class, Frame.class);
        if (frame != null) {
            TestMode.CURRENT.set(frame.outer());
        }
    }
}

package treaty.dubbo;

import java.lang.System.Logger.Level;
import java.lang.reflect.Method;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import org.apache.dubbo.common.stream.StreamObserver;
import org.apache.dubbo.rpc.AsyncRpcResult;
import org.apache.dubbo.rpc.Filter;
import org.apache.dubbo.rpc.Invocation;
import org.apache.dubbo.rpc.Invoker;
import org.apache.dubbo.rpc.Result;
import org.apache.dubbo.rpc.RpcContext;
import org.apache.dubbo.rpc.model.ProviderModel;
import org.springframework.aop.support.AopUtils;
import org.springframework.core.ReactiveAdapterRegistry;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.util.ReflectionUtils;
import org.springframework.util.StringUtils;
import treaty.internal.Context;
import treaty.internal.Coordinator;
import treaty.internal.IncomingCall;
import treaty.internal.OutsideWrites;
import treaty.internal.Scope;
import treaty.spring.JoinsTransaction;
import treaty.spring.internal.Synchronizations;

/**
 * Dubbo's filter {@code treaty-provider}. A method with {@link JoinsTransaction} runs in its caller's transaction, and
 * its result is held until its writes have committed. Other methods run outside any global transaction.
 */
public final class ProviderFilter implements Filter {
    private static final Duration HOLD_TIME = Duration.ofSeconds(10);
    private static final Duration DEFAULT_TIMEOUT = Duration.ofMinutes(1);

    private final Set<String> warned = ConcurrentHashMap.newKeySet();

    /** Is called by Dubbo. */
    public ProviderFilter() { }

    @Override
    public Result invoke(Invoker<?> invoker, Invocation invocation) {
        List<String> xids = Attachments.XIDS.stream().map(invocation::getAttachment).filter(Objects::nonNull).distinct()
                .toList();
        Class<?> type = invoker.getUrl().getServiceModel() instanceof ProviderModel model
                ? AopUtils.getTargetClass(model.getServiceInstance()) : invoker.getInterface();
        String name = type.getSimpleName() + "." + invocation.getMethodName();
        IncomingCall request = IncomingCall.of(name, header -> invocation.getAttachment(Attachments.nameOf(header)));
        // Dubbo would pass them on to every service that the method calls.
        Attachments.XIDS.forEach(RpcContext.getServerAttachment()::removeAttachment);
        RpcContext.getServerAttachment().removeAttachment(Attachments.CALL);
        RpcContext.getServerAttachment().removeAttachment(Attachments.READ_ONLY);
        Method method = methodOf(type, invocation);
        if (method == null) { // its annotations are unknown, so it gets no permission to write
            return invoker.invoke(invocation);
        }
        JoinsTransaction own = AnnotatedElementUtils.findMergedAnnotation(method, JoinsTransaction.class);
        JoinsTransaction joins = own != null ? own : AnnotatedElementUtils.findMergedAnnotation(type, JoinsTransaction.class);
        if (joins == null || xids.isEmpty() && (joins.optional() || !joins.required() && !joins.once())) {
            if (request.token() != null) {
                return execute(name, Scope.ofRequest(null, request), invoker, invocation);
            }
            long writes = OutsideWrites.count();
            Result result = Context.PUBLIC.call(() -> invoker.invoke(invocation));
            if (!xids.isEmpty() && OutsideWrites.count() != writes && warned.add(name)) {
                Coordinator.LOG.log(Level.WARNING, name + " got an xid, but has no @JoinsTransaction, so its writes are"
                        + " not part of its caller's transaction");
            }
            return result;
        }
        String refusal = refusalOf(method, joins, xids);
        if (refusal != null) {
            return AsyncRpcResult.newDefaultAsyncResult(new IllegalStateException(name + refusal), invocation);
        }
        Scope scope = Scope.ofRequest(xids.get(0), request);
        scope.setQueues(scope.xid().equals(invocation.getAttachment(Attachments.QUEUE)));
        return execute(name, scope, invoker, invocation);
    }

    private static Result execute(String name, Scope scope, Invoker<?> invoker, Invocation invocation) {
        // Within one JVM, the method shares its caller's local transaction, which commits only after the call. So its
        // work is the caller's, as that of any bean's method.
        Context caller = Context.current();
        boolean shares = scope.xid() != null && scope.xid().equals(caller.scope().xid()) && Synchronizations.isUndecided();
        Context context = shares ? new Context(caller.scope(), caller.coordinator(), null) : new Context(scope, null, null);
        Result result = context.call(() -> invoker.invoke(invocation)).whenCompleteWithContext((response, failure) -> {
            if (response != null) {
                settle(name, scope, response);
            } else {
                scope.receipts().end();
            }
        });
        // Triple drops the attachments of a result that completes after the filters have returned.
        if (scope.receipts().isAsked() && "tri".equals(invoker.getUrl().getProtocol())
                && result instanceof AsyncRpcResult later && !later.getResponseFuture().isDone()) {
            long limitMs = invocation.get("timeout") instanceof Long own ? own : DEFAULT_TIMEOUT.toMillis();
            later.getResponseFuture().exceptionally(failure -> null)
                    .completeOnTimeout(null, limitMs, TimeUnit.MILLISECONDS).join();
        }
        return result;
    }

    /** A stub that is generated from a .proto file capitalizes the name. */
    private static Method methodOf(Class<?> type, Invocation call) {
        Method exact = ReflectionUtils.findMethod(type, call.getMethodName(), call.getParameterTypes());
        return exact != null ? exact
                : ReflectionUtils.findMethod(type, StringUtils.uncapitalize(call.getMethodName()), call.getParameterTypes());
    }

    private static String refusalOf(Method method, JoinsTransaction joins, List<String> xids) {
        if (joins.once()) {
            return " has once = true, which only HTTP routes support; treaty-consumer never repeats a call";
        } else if (List.of(method.getParameterTypes()).contains(StreamObserver.class)
                || method.getReturnType() != CompletableFuture.class
                        && ReactiveAdapterRegistry.getSharedInstance().getAdapter(method.getReturnType()) != null) {
            return " is a stream, which cannot join a global transaction over Dubbo; use a unary method";
        } else if (xids.isEmpty()) {
            return " needs a global transaction, but the call has no xid; the caller must be in one, and use the filter"
                    + " treaty-consumer";
        }
        return xids.size() > 1 || !Scope.isXid(xids.get(0)) ? " needs one xid, as host:port:number" : null;
    }

    private static void settle(String name, Scope scope, Result response) {
        if (response.hasException()) { // an application's filter may answer it with a result
            scope.receipts().markThrown();
        }
        Scope.Problem problem = response.hasException() ? null : scope.settle(HOLD_TIME, true);
        if (problem != null) {
            String why = "the work of " + name + (scope.xid() == null ? "" : " in " + scope.xid())
                    + " is still open or has failed";
            // The cause stays in the log, because an SQL error may hold private data.
            Coordinator.LOG.log(Level.ERROR, why + ": " + problem.withAdvice("commit before returning"), problem.cause());
            response.setValue(null);
            response.setException(new IllegalStateException(why + "; roll back, and see the service's log"));
        } else if (response.hasException() && scope.receipts().isAsked() && scope.receipts().hasWorked()) {
            scope.settle(HOLD_TIME, false); // an open local transaction may still roll back
        }
        scope.note(response.getException());
        String receipt = scope.receipts().end();
        Attachments.mark(response, name, scope);
        if (receipt != null && !response.hasException()) {
            response.setAttachment(Attachments.RECEIPT, receipt);
        } else if (scope.hasConflict() && (response.hasException() || scope.receipts().isAsked())) {
            Attachments.markConflict(response, name, scope);
        }
    }
}

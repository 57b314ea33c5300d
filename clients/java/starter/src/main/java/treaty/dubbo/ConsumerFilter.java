package treaty.dubbo;

import java.util.Arrays;
import java.util.regex.Pattern;
import org.apache.dubbo.common.stream.StreamObserver;
import org.apache.dubbo.rpc.Filter;
import org.apache.dubbo.rpc.Invocation;
import org.apache.dubbo.rpc.Invoker;
import org.apache.dubbo.rpc.Result;
import org.apache.dubbo.rpc.RpcException;
import org.apache.dubbo.rpc.support.RpcUtils;
import treaty.TreatyException;
import treaty.internal.Context;
import treaty.internal.OutgoingCall;
import treaty.internal.Scope;

/**
 * Dubbo's filter {@code treaty-consumer}. It sends the thread's xid, and the transaction waits for the call.
 *
 * <p>A call without an answer may have written. So it is never repeated, and the transaction cannot commit.
 */
public final class ConsumerFilter implements Filter {
    /** The invocation's attribute with the error for any further attempt. */
    private static final String UNANSWERED = ConsumerFilter.class.getName();
    /** Dubbo's own services, which neither write nor give receipts. */
    private static final Pattern INFRASTRUCTURE = Pattern.compile(
            "org\\.apache\\.dubbo\\.(metadata|metrics|monitor)\\.|(io\\.)?grpc\\.(health|reflection)\\.");

    /** Is called by Dubbo. */
    public ConsumerFilter() { }

    @Override
    public Result invoke(Invoker<?> invoker, Invocation invocation) {
        if (invocation.get(UNANSWERED) instanceof RpcException refusal) {
            throw refusal;
        }
        // Dubbo copies the attachments of the call that this thread serves.
        Attachments.XIDS.forEach(invocation.getObjectAttachments()::remove);
        invocation.getObjectAttachments().remove(Attachments.QUEUE);
        invocation.getObjectAttachments().remove(Attachments.CALL);
        invocation.getObjectAttachments().remove(Attachments.READ_ONLY);
        Scope scope = Context.current().scope();
        String service = invoker.getUrl().getServiceInterface();
        String method = RpcUtils.getMethodName(invocation);
        String call = "the Dubbo call " + invoker.getInterface().getSimpleName() + "." + method;
        if (scope.xid() != null && RpcUtils.isOneway(invoker.getUrl(), invocation)) {
            throw new RpcException(RpcException.BIZ_EXCEPTION, call + " is one-way, so " + scope.xid()
                    + " cannot wait for it; remove return=false, or call it in Treaty.afterCommit");
        }
        OutgoingCall outgoing;
        try {
            boolean own = method.equals("$echo") || INFRASTRUCTURE.matcher(service).lookingAt();
            outgoing = new OutgoingCall(own ? Scope.OUTSIDE : scope, "the Dubbo call", service + "/" + method);
        } catch (TreatyException refusal) { // failover would repeat any other exception
            throw new RpcException(RpcException.BIZ_EXCEPTION, refusal.getMessage(), refusal);
        }
        if (outgoing.token() != null) {
            outgoing.headers().forEach((name, value) -> invocation.setAttachment(Attachments.nameOf(name), value));
        } else if (scope.xid() == null) {
            return invoker.invoke(invocation);
        }
        if (scope.xid() != null) {
            invocation.setAttachment(Attachments.XID, scope.xid());
            invocation.setAttachment(Attachments.SEATA_XID, scope.xid());
        }
        if (scope.queues()) {
            invocation.setAttachment(Attachments.QUEUE, scope.xid());
        }
        var attempt = new Attempt(call, invocation, outgoing, scope, scope.tryStart(call + " has not ended"));
        try {
            return invoker.invoke(invocation).whenCompleteWithContext(attempt::end);
        } catch (Throwable error) {
            attempt.end(null, error);
            throw error;
        }
    }

    /** After the block's end the work is null, and the provider can register no write. */
    private record Attempt(String call, Invocation invocation, OutgoingCall outgoing, Scope scope, Scope.Work work) {
        void end(Result response, Throwable failure) {
            Throwable error = failure != null ? failure : response.getException();
            if (scope.xid() != null && (failure != null || error instanceof RpcException)) {
                scope.lose(call + " got no answer, and may have written", error);
                // Failover repeats a call after any other code.
                invocation.put(UNANSWERED, new RpcException(RpcException.BIZ_EXCEPTION, call + " got no answer, and a"
                        + " repeat could write twice in " + scope.xid() + "; repeat the whole transaction", error));
            }
            // A stream cannot join, and its result comes before the provider's answer.
            boolean stream = Arrays.stream(invocation.getArguments()).anyMatch(StreamObserver.class::isInstance);
            TreatyException refusal = outgoing.responded(error == null && !stream,
                    name -> Attachments.header(response, error, name));
            if (response != null) { // Dubbo would copy them over those of the call that this thread serves
                Attachments.OF_RESULTS.forEach(response.getObjectAttachments()::remove);
            }
            if (refusal != null && response != null) {
                response.setValue(null);
                response.setException(refusal);
            } else if (error == null) {
                outgoing.ended();
            }
            if (work != null) {
                work.finish(error);
            }
        }
    }
}

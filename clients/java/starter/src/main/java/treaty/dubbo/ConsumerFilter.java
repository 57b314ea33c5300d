package treaty.dubbo;

import org.apache.dubbo.rpc.Filter;
import org.apache.dubbo.rpc.Invocation;
import org.apache.dubbo.rpc.Invoker;
import org.apache.dubbo.rpc.Result;
import org.apache.dubbo.rpc.RpcException;
import org.apache.dubbo.rpc.support.RpcUtils;
import treaty.internal.Context;
import treaty.internal.Scope;

/**
 * Dubbo's filter {@code treaty-consumer}. It sends the thread's xid, and the transaction waits for the call.
 *
 * <p>A call without an answer may have written. So it is never repeated, and the transaction cannot commit.
 */
public final class ConsumerFilter implements Filter {
    /** The invocation's attribute with the error for any further attempt. */
    private static final String UNANSWERED = ConsumerFilter.class.getName();

    @Override
    public Result invoke(Invoker<?> invoker, Invocation invocation) {
        if (invocation.get(UNANSWERED) instanceof RpcException refusal) {
            throw refusal;
        }
        // Dubbo copies the attachments of the call that this thread serves.
        Attachments.XIDS.forEach(invocation.getObjectAttachments()::remove);
        invocation.getObjectAttachments().remove(Attachments.QUEUE);
        Scope scope = Context.current().scope();
        if (scope.xid() == null) {
            return invoker.invoke(invocation);
        }
        String call = "the Dubbo call " + invoker.getInterface().getSimpleName() + "." + RpcUtils.getMethodName(invocation);
        if (RpcUtils.isOneway(invoker.getUrl(), invocation)) {
            throw new RpcException(RpcException.BIZ_EXCEPTION, call + " is one-way, so " + scope.xid()
                    + " cannot wait for it; remove return=false, or call it in Treaty.afterCommit");
        }
        invocation.setAttachment(Attachments.XID, scope.xid());
        invocation.setAttachment(Attachments.SEATA_XID, scope.xid());
        if (scope.queues()) {
            invocation.setAttachment(Attachments.QUEUE, scope.xid());
        }
        var attempt = new Attempt(call, invocation, scope, scope.tryStart(call + " has not ended"));
        try {
            return invoker.invoke(invocation).whenCompleteWithContext(attempt::end);
        } catch (Throwable error) {
            attempt.end(null, error);
            throw error;
        }
    }

    /** After the block's end the work is null, and the provider can register no write. */
    private record Attempt(String call, Invocation invocation, Scope scope, Scope.Work work) {
        void end(Result response, Throwable failure) {
            Throwable error = failure != null ? failure : response.getException();
            if (failure != null || error instanceof RpcException) {
                scope.lose(call + " got no answer, and may have written", error);
                // Failover repeats a call after any other code.
                invocation.put(UNANSWERED, new RpcException(RpcException.BIZ_EXCEPTION, call + " got no answer, and a"
                        + " repeat could write twice in " + scope.xid() + "; repeat the whole transaction", error));
            }
            if (error != null) {
                Attachments.noteConflict(error, scope);
            }
            if (work != null) {
                work.finish(error);
            }
        }
    }
}

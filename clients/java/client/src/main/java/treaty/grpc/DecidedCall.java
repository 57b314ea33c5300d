package treaty.grpc;

import io.grpc.ForwardingServerCall;
import io.grpc.Metadata;
import io.grpc.ServerCall;
import io.grpc.Status;
import treaty.UnknownOutcomeException;
import treaty.internal.Context;
import treaty.internal.Scope;

/** Holds a status that the handler sends inside a block until that block's decision. Messages pass at once. */
final class DecidedCall<Q, R> extends ForwardingServerCall.SimpleForwardingServerCall<Q, R> {
    private volatile Thread handlerThread;
    /** Replaces a held OK when the handler returns, unless the handler throws or sends an error of its own. */
    private volatile Status failure;
    /** A held status has been sent, so a handler that catches the block's exception cannot send another. */
    private volatile boolean released;

    DecidedCall(ServerCall<Q, R> call) {
        super(call);
    }

    /** Runs one of the handler's callbacks. */
    void runHandler(Runnable callback) {
        handlerThread = Thread.currentThread();
        try {
            callback.run();
            if (failure != null) {
                release(failure, new Metadata());
            }
        } finally {
            failure = null;
            handlerThread = null;
        }
    }

    @Override
    public void sendMessage(R message) {
        Scope scope = Context.current().scope();
        // gRPC would fail the call at a second message, while that attempt commits.
        if (scope.isBlock() && getMethodDescriptor().getType().serverSendsOneMessage()) {
            scope.markAnswered();
        }
        super.sendMessage(message);
    }

    @Override
    public void close(Status status, Metadata trailers) {
        Context context = Context.current();
        Scope block = context.scope();
        if (released || failure != null && status.isOk()) {
            return;
        }
        failure = null;
        if (!block.isBlock() || block.decision().isDone()) {
            super.close(status, trailers);
            return;
        }
        block.markAnswered();
        if (!status.isOk()) {
            if (block.isOwner(context) && Thread.currentThread() == handlerThread) {
                block.setRollbackOnly();
            } else { // the block's own code may not know, so it gets an exception
                block.lose("/" + getMethodDescriptor().getFullMethodName() + " has answered " + status.getCode(),
                        status.asRuntimeException());
            }
        }
        block.decision().thenAccept(error -> {
            if (error == null || !status.isOk()) {
                release(status, trailers);
            } else if (Thread.currentThread() == handlerThread) {
                failure = statusOf(block, error);
            } else {
                release(statusOf(block, error), new Metadata());
            }
        });
    }

    private static Status statusOf(Scope block, Throwable error) {
        return (error instanceof UnknownOutcomeException
                ? Status.UNKNOWN.withDescription("the outcome of " + block.xid() + " is unknown")
                : Status.ABORTED.withDescription(block.xid() + " did not commit")).withCause(error);
    }

    private void release(Status status, Metadata trailers) {
        if (!released) {
            released = true;
            super.close(status, trailers);
        }
    }
}

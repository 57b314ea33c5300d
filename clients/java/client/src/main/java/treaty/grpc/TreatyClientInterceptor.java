package treaty.grpc;

import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.ForwardingClientCall;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.util.regex.Pattern;
import treaty.Computation;
import treaty.TreatyException;
import treaty.internal.Context;
import treaty.internal.Http;
import treaty.internal.OutgoingCall;
import treaty.internal.Scope;

/**
 * Sends the calling thread's xid. Install it only on channels to your own services.
 *
 * <p>A block waits for each call's status, and rolls back unless each of its streams has ended with OK. A call's
 * observer runs in the caller's transaction. An OK without a receipt becomes INTERNAL.
 */
public final class TreatyClientInterceptor implements ClientInterceptor {
    /** gRPC's own services, which neither write nor give receipts. */
    private static final Pattern INFRASTRUCTURE = Pattern.compile("grpc\\.(health|reflection|channelz)\\.");

    /** Creates an interceptor, which any number of channels can share. */
    public TreatyClientInterceptor() { }

    @Override
    public <Q, R> ClientCall<Q, R> interceptCall(MethodDescriptor<Q, R> method, CallOptions options, Channel next) {
        Context caller = Context.current();
        Scope scope = caller.scope();
        String target = method.getFullMethodName();
        var call = new OutgoingCall(INFRASTRUCTURE.matcher(target).lookingAt() ? Scope.OUTSIDE : scope, "the gRPC call",
                target);
        return new ForwardingClientCall.SimpleForwardingClientCall<>(next.newCall(method, options)) {
            @Override
            public void start(Listener<R> listener, Metadata headers) {
                // Metadata that is forwarded from another call may name another transaction.
                Keys.XIDS.forEach(key -> Keys.set(headers, key, scope.xid()));
                Keys.set(headers, Keys.QUEUE, scope.queues() ? scope.xid() : null);
                Keys.set(headers, Keys.CALL, call.token());
                Keys.set(headers, Keys.READ_ONLY, call.headers().get(Http.READ_ONLY_HEADER));
                var outgoing = new Outgoing<>(listener, caller, method, call);
                try {
                    super.start(outgoing, headers);
                } catch (RuntimeException e) {
                    outgoing.finish(Status.UNKNOWN.withCause(e), new Metadata());
                    throw e;
                }
            }
        };
    }

    /** A call, which is its caller's work until its status arrives. */
    private static final class Outgoing<R> extends ClientCall.Listener<R> {
        private final ClientCall.Listener<R> listener;
        private final Context caller;
        private final OutgoingCall call;
        private final String name;
        private final boolean stream;
        /** Null without an xid, and after the block's end, when the callee can register no write. */
        private final Scope.Work work;
        private boolean replied;

        Outgoing(ClientCall.Listener<R> listener, Context caller, MethodDescriptor<?, ?> method, OutgoingCall call) {
            this.call = call;
            this.listener = listener;
            this.caller = new Context(caller.scope(), caller.coordinator(), null);
            name = "a call to /" + method.getFullMethodName();
            stream = method.getType() != MethodDescriptor.MethodType.UNARY;
            work = caller.scope().xid() == null ? null : caller.scope().tryStart(name + " has not ended");
            if (work != null && stream) {
                work.stream();
            }
        }

        /** Returns the status for the application. */
        Status finish(Status received, Metadata trailers) {
            TreatyException refusal = call.responded(received.isOk(), header -> trailers.get(Keys.of(header)));
            Status status = refusal == null ? received
                    : Status.INTERNAL.withDescription(refusal.getMessage()).withCause(refusal);
            if (work == null) {
                return status;
            } else if (status.isOk()) {
                call.ended();
            }
            Scope scope = caller.scope();
            Throwable error = status.isOk() ? null : status.asRuntimeException();
            // An observer gets a unary call's reply before its status, and may have taken it for a success.
            if (error != null && (stream || replied)) {
                scope.lose(name + " ended with " + status.getCode(), error);
            }
            work.finish(error);
            return status;
        }

        private void asCaller(Runnable callback) {
            caller.call(Computation.of(callback::run));
        }

        @Override
        public void onHeaders(Metadata headers) {
            asCaller(() -> listener.onHeaders(headers));
        }

        @Override
        public void onMessage(R message) {
            replied = true;
            asCaller(() -> listener.onMessage(message));
        }

        @Override
        public void onReady() {
            asCaller(listener::onReady);
        }

        @Override
        public void onClose(Status received, Metadata trailers) {
            // The call ends before its waiter wakes. The observer may still write, so it becomes the work.
            Scope.Work observer = work == null ? null
                    : caller.scope().tryStart("the observer of " + name + " is still running");
            Status status = finish(received, trailers);
            Context.asWork(observer, () -> new Context(caller.scope(), caller.coordinator(), observer)
                    .call(Computation.of(() -> listener.onClose(status, trailers))));
        }
    }
}

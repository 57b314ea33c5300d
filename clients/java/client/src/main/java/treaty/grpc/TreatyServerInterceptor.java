package treaty.grpc;

import io.grpc.ForwardingServerCall;
import io.grpc.Metadata;
import io.grpc.ServerCall;
import io.grpc.ServerCallHandler;
import io.grpc.ServerInterceptor;
import io.grpc.Status;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Stream;
import treaty.Computation;
import treaty.Treaty;
import treaty.internal.Context;
import treaty.internal.Coordinator;
import treaty.internal.IncomingCall;
import treaty.internal.Scope;

/**
 * Runs the listed methods in their caller's global transaction, and all others outside. A name is
 * {@code /package.Service/Method}, or {@code /package.Service/} for all of its methods.
 *
 * <p>The status OK is held until the handler has returned and the call's writes are committed, and becomes INTERNAL
 * if they are not. An error after a lock conflict is marked, so that the caller's block runs again. An interceptor
 * that answers an exception with OK must run before this one, or that answer gets a receipt.
 *
 * <p>If a handler closes its call inside a block of its own, the status waits for that block's decision.
 */
public final class TreatyServerInterceptor implements ServerInterceptor {
    private static final Duration HOLD_TIME = Duration.ofSeconds(10);
    private static final int WARNINGS_MAX = 100;
    /** The thread that closes a call cannot wait, because the open local transaction may be its own. */
    private static final Executor HOLDERS =
            Executors.newThreadPerTaskExecutor(Thread.ofVirtual().name("treaty-grpc-hold").factory());

    private final List<String> required;
    private final List<String> optional;
    private final Duration holdTime;
    private final Set<String> warned = ConcurrentHashMap.newKeySet();

    private TreatyServerInterceptor(List<String> required, List<String> optional, Duration holdTime) {
        this.required = required;
        this.optional = optional;
        this.holdTime = holdTime;
    }

    /** Returns an interceptor under which these methods join, and answer FAILED_PRECONDITION without an xid. */
    public static TreatyServerInterceptor join(String... methods) {
        return new TreatyServerInterceptor(checked(methods), List.of(), HOLD_TIME);
    }

    /** Returns a copy under which these methods join too, but run outside without an xid. */
    public TreatyServerInterceptor mayJoin(String... methods) {
        return new TreatyServerInterceptor(required,
                Stream.concat(optional.stream(), checked(methods).stream()).toList(), holdTime);
    }

    /** Returns a copy that limits the wait of the status OK for uncommitted writes. The default is 10 seconds. */
    public TreatyServerInterceptor hold(Duration time) {
        return new TreatyServerInterceptor(required, optional, Objects.requireNonNull(time));
    }

    private static List<String> checked(String... methods) {
        for (String name : methods) {
            if (!name.matches("/[^/*]+/[^/*]*")) {
                throw new IllegalArgumentException(name + " is not of the form /package.Service/Method or /package.Service/");
            }
        }
        return List.of(methods);
    }

    private static boolean lists(List<String> names, String method) {
        return names.contains(method) || names.contains(method.substring(0, method.lastIndexOf('/') + 1));
    }

    @Override
    public <Q, R> ServerCall.Listener<Q> interceptCall(ServerCall<Q, R> call, Metadata headers,
            ServerCallHandler<Q, R> next) {
        String method = "/" + call.getMethodDescriptor().getFullMethodName();
        List<String> xids = Keys.XIDS.stream().map(headers::getAll).filter(Objects::nonNull)
                .flatMap(values -> Stream.of(String.join(",", values).split(",", -1))).map(String::strip).distinct().toList();
        IncomingCall request = IncomingCall.of(method, name -> headers.get(Keys.of(name)));
        Scope scope = Scope.ofRequest(null, request);
        if (xids.isEmpty()) {
            if (lists(required, method)) {
                return refuse(call, method + " needs a global transaction, but the call has no tx-xid metadata;"
                        + " the caller must be in one, and use Treaty's client interceptor");
            }
        } else if (lists(required, method) || lists(optional, method)) {
            if (xids.size() > 1 || !Scope.isXid(xids.get(0))) {
                return refuse(call, "the metadata tx-xid and tx_xid must name one xid, as host:port:number");
            }
            scope = Scope.ofRequest(xids.get(0), request);
            scope.setQueues(scope.xid().equals(headers.get(Keys.QUEUE)));
        } else if (!scope.isUnjoined() && warned.size() < WARNINGS_MAX && warned.add(method)) {
            Coordinator.LOG.log(Level.WARNING,
                    method + " got an xid, but is not listed to join, so a rollback will not undo its writes");
        }
        return new Incoming<>(call, scope).start(next, headers);
    }

    private static <Q> ServerCall.Listener<Q> refuse(ServerCall<Q, ?> call, String why) {
        call.close(Status.FAILED_PRECONDITION.withDescription(why), new Metadata());
        return new ServerCall.Listener<>() { };
    }

    /** One call. gRPC runs its callbacks one at a time but on changing threads, so each is bound on its own. */
    private final class Incoming<Q, R> extends ForwardingServerCall.SimpleForwardingServerCall<Q, R> {
        private final Scope scope;
        private final Context context;
        private final AtomicBoolean answered = new AtomicBoolean();
        private final DecidedCall<Q, R> decided = new DecidedCall<>(this);
        private Listener<Q> handler = new Listener<>() { };
        private boolean threw;

        Incoming(ServerCall<Q, R> call, Scope scope) {
            super(call);
            this.scope = scope;
            context = new Context(scope, null, null);
        }

        Listener<Q> start(ServerCallHandler<Q, R> next, Metadata headers) {
            step(() -> handler = next.startCall(decided, headers));
            return new Listener<>() {
                @Override
                public void onMessage(Q message) {
                    step(() -> handler.onMessage(message));
                }

                @Override
                public void onHalfClose() {
                    step(handler::onHalfClose);
                }

                @Override
                public void onReady() {
                    step(handler::onReady);
                }

                @Override
                public void onCancel() {
                    try {
                        bound(handler::onCancel);
                    } finally {
                        scope.receipts().end();
                    }
                }

                @Override
                public void onComplete() {
                    // A handler that has thrown gets no further message, and must free its resources.
                    bound(threw ? handler::onCancel : handler::onComplete);
                }
            };
        }

        private void bound(Runnable callback) {
            context.call(Computation.of(() -> decided.runHandler(callback)));
        }

        /** Runs a callback as work, because a transactional method commits only after its onCompleted(). */
        private void step(Runnable callback) {
            if (scope == Scope.PUBLIC) {
                bound(callback);
                return;
            } else if (threw) {
                return;
            }
            Scope.Work work = scope.tryStart("its handler is still running");
            try {
                bound(callback);
            } catch (Throwable error) {
                threw = true;
                scope.note(error);
                scope.receipts().end();
                if (scope.receipts().isRefused() && !(error instanceof Error)) {
                    answer(Status.INTERNAL.withCause(error), new Metadata());
                    return;
                } else if (!scope.hasConflict() || error instanceof Error) {
                    answered.set(true); // by gRPC, or by an earlier interceptor
                    throw error;
                }
                // Their status would have no marks.
                Coordinator.LOG.log(Treaty.isConflict(error) ? Level.DEBUG : Level.WARNING,
                        "a call in " + scope.xid() + " met a lock conflict, and ended with " + error);
                answer(Status.UNKNOWN.withDescription(scope.xid() + " met a lock conflict; roll back and try again")
                        .withCause(error), new Metadata());
            } finally {
                if (work != null) {
                    work.finish(null);
                }
            }
        }

        @Override
        public void sendMessage(R message) {
            if (!scope.receipts().isRefused()) {
                super.sendMessage(message);
            }
        }

        @Override
        public void close(Status status, Metadata trailers) {
            if (scope == Scope.PUBLIC) {
                super.close(status, trailers);
                return;
            }
            scope.note(status.getCause());
            Keys.VERDICTS.forEach(trailers::discardAll);
            if (!status.isOk() && !scope.receipts().isAsked()) {
                answer(status, trailers);
            } else {
                scope.settle(Duration.ZERO, true); // closes the scope, so that any later failure counts
                HOLDERS.execute(io.grpc.Context.current().wrap(() -> release(status, trailers)));
            }
        }

        private void release(Status status, Metadata trailers) {
            Scope.Problem problem = scope.settle(holdTime, true);
            String receipt = scope.receipts().end();
            if (problem == null || !status.isOk()) {
                Keys.set(trailers, Keys.RECEIPT, status.isOk() ? receipt : null);
                answer(status, trailers);
                return;
            }
            String why = "the call's work" + (scope.xid() == null ? "" : " in " + scope.xid())
                    + " is still open or has failed";
            // The cause stays in the log, because an SQL error may hold private data.
            Coordinator.LOG.log(Level.ERROR, why + ": " + problem.withAdvice("commit before responding"), problem.cause());
            answer(Status.INTERNAL.withDescription(why + "; roll back, and see the service's log"), new Metadata());
        }

        private void answer(Status status, Metadata trailers) {
            String refusal = scope.receipts().refusal();
            if (answered.getAndSet(true)) {
                return;
            } else if (refusal != null) { // the handler's own status must not leave either
                Coordinator.LOG.log(Level.WARNING, refusal, status.getCause());
                Metadata marks = new Metadata();
                scope.receipts().setMark((name, token) -> Keys.set(marks, Keys.of(name), token));
                super.close(Status.INTERNAL.withDescription(refusal), marks);
                return;
            }
            if ((!status.isOk() || scope.receipts().isAsked()) && scope.hasConflict()) {
                Keys.set(trailers, Keys.CONFLICT, scope.xid());
                Keys.set(trailers, Keys.ROW, scope.conflictRow());
            }
            scope.receipts().setMark((name, token) -> Keys.set(trailers, Keys.of(name), token));
            super.close(status, trailers);
        }
    }
}

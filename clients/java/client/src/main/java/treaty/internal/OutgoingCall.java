package treaty.internal;

import java.lang.System.Logger.Level;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.UnaryOperator;
import treaty.ConflictException;
import treaty.RejectedException;
import treaty.RolledBackException;
import treaty.TreatyException;

/** The caller's side of receipts and conflicts, for one request to a listed service over any transport. */
public final class OutgoingCall {
    private static final String OUTSIDE_REMEDY =
            "A call that is no part of the transaction, such as an audit log's, needs @Outside or Treaty.outside";
    private static final AtomicBoolean WARNED_OF_OLD_CALLEE = new AtomicBoolean();

    private final Scope scope;
    private final String name;
    private final boolean mayWrite;
    /** Whether the call is a participant's, directly or through other services. */
    private final boolean readOnly;
    private final String token;
    private final AtomicReference<List<String>> keys = new AtomicReference<>(List.of());

    /**
     * Starts a call, or throws TreatyException if it must not be sent.
     *
     * @param method the HTTP method, or a name for the kind of RPC
     * @param target as for {@link NoReceipts#lists}
     */
    public OutgoingCall(Scope scope, String method, String target) {
        this.scope = scope;
        name = method + " " + target;
        mayWrite = !Http.SAFE_METHODS.contains(method);
        if (mayWrite && !TestMode.isOn()) {
            Escapes.checkCall(scope, name);
        }
        if (scope.xid() == null && !scope.isUnjoined() && !scope.isBehindBarrier()) {
            readOnly = false;
            token = null;
            return;
        }
        Coordinator coordinator = scope.coordinator();
        readOnly = scope.isReadOnly() || scope.isBehindBarrier();
        boolean asks = !coordinator.options().noReceipts().lists(target) && !TestMode.isOn();
        token = asks ? Receipts.newToken(mayWrite) : null;
        if (mayWrite && (!asks || scope.hasEnded())) { // an execution that has ended refuses the effect
            scope.receipts().addEffect(coordinator);
        }
    }

    /** Returns the value of TX-Call, or null. */
    public String token() {
        return token;
    }

    /** Returns the request's TX-Call and TX-Read-Only, if it has them. */
    public Map<String, String> headers() {
        return token == null ? Map.of()
                : readOnly ? Map.of(Http.CALL_HEADER, token, Http.READ_ONLY_HEADER, token) : Map.of(Http.CALL_HEADER, token);
    }

    /** Reads the response's headers or trailers. Returns the error that must replace the response, or null. */
    public TreatyException responded(boolean success, UnaryOperator<String> header) {
        String xid = scope.xid();
        if (xid != null && xid.equals(header.apply(Http.CONFLICT_HEADER))) {
            scope.markConflict(header.apply(Http.ROW_HEADER));
            var conflict = new ConflictException(name + " met a lock conflict in " + xid + "; run the transaction again",
                    xid, "lock_conflict", null);
            scope.lose(name + " met a lock conflict", conflict);
            return success ? conflict : null;
        }
        if (token == null) {
            return null;
        } else if (token.equals(header.apply(Http.REFUSED_HEADER))) {
            return scope.receipts().markRefused(refused());
        }
        List<String> found = Receipts.keysOf(header.apply(Http.RECEIPT_HEADER), token);
        if (found != null) {
            keys.set(xid == null ? List.of() : found);
            return null;
        } else if (!success || !mayWrite) {
            return null;
        }
        scope.receipts().withhold();
        boolean thrown = token.equals(header.apply(Http.THROWN_HEADER));
        if (readOnly && thrown) {
            return new RejectedException(name + " has failed: its handler has thrown, and an exception handler has answered"
                    + " with a success; see that service's log", null, null, null);
        } else if (readOnly) {
            if (!WARNED_OF_OLD_CALLEE.getAndSet(true)) {
                Coordinator.LOG.log(Level.WARNING, "a participant's call, " + name + ", succeeded without a receipt. An"
                        + " older service may have kept a write, which each redelivery repeats; upgrade that service, or call"
                        + " it in Treaty.outside with an idempotency key");
            }
            return null;
        }
        return thrown ? declined() : fail(missingReceipt(name));
    }

    private TreatyException refused() {
        if (readOnly) {
            String refusal = name + " is refused, because it writes: " + Escapes.PARTICIPANT_REMEDY;
            Coordinator.LOG.log(Level.WARNING, refusal); // a fallback may hide the error
            return new RejectedException(refusal, null, null, null);
        }
        String text = name + " is refused: its route writes or reads, but does not join the transaction. Let it join (in"
                + " Spring, @JoinsTransaction(required = false)), or call it in Treaty.outside if a rollback may miss its work."
                + " A login check's read counts too, also before a 403 or 404";
        return mayWrite ? fail(text) : new RejectedException(text, scope.xid(), null, null);
    }

    /** Returns null once the transaction certainly cannot commit, so that the code gets the response. */
    private TreatyException declined() {
        String text = name + " was declined: its handler or a further callee has thrown, and an exception handler has"
                + " answered with a success. Check the response, or that service's log. " + OUTSIDE_REMEDY;
        RolledBackException error = cannotCommit(text);
        if (scope.xid() == null || (scope.isBlock() ? scope.hasEnded() : !scope.receipts().reportFailure())) {
            scope.lose(text, error);
            return error;
        }
        scope.decline(new Scope.Problem(text, error));
        if (Context.current().task() != null && !scope.isBlock()) { // the handler's own response may show no sign of it
            Coordinator.LOG.log(Level.WARNING, error.getMessage());
        }
        return null;
    }

    /** Fails the scope too, so that no caller can swallow the error. */
    private TreatyException fail(String text) {
        RolledBackException error = cannotCommit(text);
        scope.receipts().withhold();
        scope.lose(text, error);
        if (scope.xid() != null && !scope.isBlock()) {
            scope.receipts().reportFailure();
        }
        return error;
    }

    private RolledBackException cannotCommit(String text) {
        return new RolledBackException(Objects.toString(scope.xid(), "the caller's transaction")
                + " cannot commit, because " + text, scope.xid(), null, null);
    }

    public static String missingReceipt(String call) {
        return call + " succeeded without a receipt: a gateway, a login check or an exception handler may have answered,"
                + " or the route writes and does not join. " + OUTSIDE_REMEDY + ". Only if the service gives no receipts,"
                + " as an older one or one in C, list it in TREATY_NO_RECEIPTS (treaty.no-receipts)";
    }

    /** Returns whether {@link #ended} has keys to pass on. */
    public boolean hasKeys() {
        return !keys.get().isEmpty();
    }

    /** Gives the scope the receipt's keys, once the response has ended whole. */
    public void ended() {
        if (hasKeys()) {
            scope.receipts().hold(keys.getAndSet(List.of()));
        }
    }
}

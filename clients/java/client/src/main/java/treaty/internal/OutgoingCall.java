package treaty.internal;

import java.util.List;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.UnaryOperator;
import treaty.ConflictException;
import treaty.RolledBackException;
import treaty.TreatyException;

/** The caller's side of receipts and conflicts, for one request to a listed service over any transport. */
public final class OutgoingCall {
    private final Scope scope;
    private final String name;
    private final boolean mayWrite;
    /** Whether the caller's level fails a call without a receipt, and a swallowed conflict. */
    private final boolean strict;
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
        if (mayWrite) {
            Escapes.checkCall(scope, name);
        }
        if (scope.xid() == null && !scope.isUnjoined()) {
            strict = false;
            token = null;
            return;
        }
        Coordinator coordinator = scope.coordinator();
        strict = coordinator.compat().has(Behaviour.ASKS_FOR_RECEIPTS);
        boolean asks = (strict || scope.isUnjoined()) && !coordinator.options().noReceipts().lists(target);
        token = asks ? Receipts.newToken(mayWrite) : null;
        if (mayWrite && (!asks || scope.hasEnded())) { // an execution that has ended refuses the effect
            scope.receipts().addEffect(coordinator);
        }
    }

    /** Returns the value of TX-Call, or null. */
    public String token() {
        return token;
    }

    /** Reads the response's headers or trailers. Returns the error that must replace a success, or null. */
    public TreatyException responded(boolean success, UnaryOperator<String> header) {
        String xid = scope.xid();
        if (xid != null && xid.equals(header.apply(Http.CONFLICT_HEADER))) {
            scope.markConflict(header.apply(Http.ROW_HEADER));
            if (strict) {
                var conflict = new ConflictException(name + " met a lock conflict in " + xid
                        + "; run the transaction again", xid, "lock_conflict", null);
                scope.lose(name + " met a lock conflict", conflict);
                return success ? conflict : null;
            }
        }
        List<String> found = token == null ? List.of() : Receipts.keysOf(header.apply(Http.RECEIPT_HEADER), token);
        if (found != null) {
            keys.set(xid == null ? List.of() : found);
            return null;
        } else if (!success || !mayWrite) {
            return null;
        }
        scope.receipts().withhold();
        if (!strict) {
            return null;
        }
        String text = missingReceipt(name);
        var error = new RolledBackException(Objects.toString(xid, "the caller's transaction") + " cannot commit, because "
                + text, xid, null, null);
        scope.lose(text, error);
        if (xid != null && !scope.isBlock()) {
            scope.receipts().reportFailure();
        }
        return error;
    }

    public static String missingReceipt(String call) {
        return call + " succeeded without a receipt: a gateway, a login check or an exception handler may have answered,"
                + " or the route writes and does not join. If the service gives no receipts, as an older one or one in C,"
                + " list it in TREATY_NO_RECEIPTS (treaty.no-receipts)";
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

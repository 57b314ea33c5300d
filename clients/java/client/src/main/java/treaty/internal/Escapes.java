package treaty.internal;

import treaty.RejectedException;

/** The rules for work that would escape its transaction. Each check throws RejectedException. */
public final class Escapes {
    static final String PARTICIPANT_REMEDY = "a participant runs again after a failure, and its barrier cannot undo another"
            + " service's write. Make that service a participant too, or call it in Treaty.outside with an idempotency key";

    private Escapes() { }

    private static RejectedException refusal(Scope scope, String work, String why) {
        return new RejectedException(work + " is refused, because " + why, scope.xid(), null, null);
    }

    /** Checks a call that takes effect whatever the outcome of the transaction around it. */
    public static void checkIndependent(String call, boolean inLocalTransaction) {
        Scope scope = Context.current().scope();
        checkUnjoined(scope, call);
        String why;
        if (scope.isBlock()) {
            why = scope.xid() + " rolls back, and again in each attempt; use treaty.send or Treaty.afterCommit";
        } else if (scope.xid() != null) {
            why = "the caller rolls " + scope.xid() + " back; use treaty.send to a consumer that makes the call in"
                    + " Treaty.outside";
        } else if (scope.isBehindBarrier()) {
            why = "the barrier's local transaction rolls back, and again in each repeat; in a message's work, add a"
                    + " delivery to that message, and in a participant, use Treaty.outside with a key from call.xid()"
                    + " and call.branchId()";
        } else if (inLocalTransaction && scope != Scope.OUTSIDE) {
            why = "the @Transactional method around it rolls back; replace that transaction with message().send()"
                    + " around the work, whose consumer can start a saga in Treaty.outside";
        } else {
            return;
        }
        throw refusal(scope, call,
                "it takes effect even if " + why + ". A call that is meant to be independent needs Treaty.outside");
    }

    /** Checks a block, or a write that is not on a barrier's connection, of code without an xid. */
    public static void checkWrite(Scope scope, String work) {
        checkUnjoined(scope, work);
        if (scope.isBehindBarrier()) {
            throw refusal(scope, work, "it would commit apart from the"
                    + " barrier's local transaction; write on the barrier's connection (in Spring, on its thread and"
                    + " DataSource, without REQUIRES_NEW), or use Treaty.outside (for a global transaction, with the"
                    + " propagation NOT_SUPPORTED)");
        }
    }

    /** Returns whether {@link #checkWrite} would throw. */
    public static boolean refusesWrites(Scope scope) {
        return scope.isUnjoined() || scope.isBehindBarrier();
    }

    private static void checkUnjoined(Scope scope, String work) {
        if (scope.isReadOnly()) {
            throw scope.receipts().markRefused(refusal(scope, work, "a participant has called " + scope.receipts().route()
                    + ": " + PARTICIPANT_REMEDY + ". Work that may repeat, such as an audit log, needs @Outside here"));
        } else if (scope.isUnjoined()) {
            throw scope.receipts().markRefused(refusal(scope, work, scope.receipts().route() + " does not join"
                    + " its caller's transaction; add @JoinsTransaction here and on any route in between (for gRPC,"
                    + " list the method), or use Treaty.outside for work that a rollback should leave, as @Outside"
                    + " on an audit log's method"));
        }
    }

    /** Checks a statement that can read a table. After the response, its rows cannot reach the caller. */
    public static void checkRead(Scope scope) {
        if (scope.ignoresXid() && !scope.hasEnded()) {
            throw scope.receipts().markRefused(refusal(scope, "a read", scope.receipts().route() + " does not join"
                    + " its caller's transaction, which could commit a value that is then rolled back; add"
                    + " @JoinsTransaction(required = false) (for gRPC, mayJoin), or use @Outside or Treaty.outside if an"
                    + " undecided value does no harm"));
        }
    }

    /** Checks a call that would carry no xid. A refusal also fails the scope, because a fallback would hide it. */
    public static void checkUnlistedCall(Scope scope, String method, String url) {
        if (scope.xid() != null && !Http.SAFE_METHODS.contains(method)) {
            RejectedException refusal = refusal(scope, method + " " + Origins.withPath(url), "it would carry no xid, and"
                    + " take effect without a receipt, even if " + scope.xid() + " rolls back. Add " + Origins.lenient(url)
                    + " to treaty.origins, or use @Outside or Treaty.outside for a call that a rollback should leave");
            scope.lose(refusal.getMessage(), refusal);
            throw refusal;
        }
    }

    /** Checks a call that may write, to a listed service. */
    static void checkCall(Scope scope, String call) {
        if (scope == Scope.UNBOUND && !scope.coordinator().options().outside()) {
            throw refusal(scope, call, "the thread "
                    + Thread.currentThread().getName() + " may have lost its transaction's context; pass it on with"
                    + " Treaty.wrapExecutor, make a continuation's call on the transaction's thread, or use @Outside or"
                    + " Treaty.outside");
        }
    }
}

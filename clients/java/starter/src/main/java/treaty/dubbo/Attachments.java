package treaty.dubbo;

import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import treaty.internal.Scope;

/** What the filters send. A conflict returns in the exception's text, because Triple drops a failure's attachments. */
final class Attachments {
    static final String XID = "tx-xid";
    static final String SEATA_XID = "TX_XID";
    static final List<String> XIDS = List.of(XID, SEATA_XID, "tx_xid");
    static final String QUEUE = "tx-queue";

    private static final Pattern CONFLICT = Pattern.compile("tx-conflict=(\\S+)(?: tx-conflict-row=(\\S+))?");

    private Attachments() { }

    /** Returns an exception of the JDK, which any consumer can deserialize. */
    static RuntimeException conflictOf(String method, Scope scope) {
        return new IllegalStateException(method + " met a lock conflict; repeat the whole transaction. tx-conflict="
                + scope.xid() + (scope.conflictRow() == null ? "" : " tx-conflict-row=" + scope.conflictRow()));
    }

    static void noteConflict(Throwable error, Scope scope) {
        Matcher found = CONFLICT.matcher(String.valueOf(error.getMessage()));
        if (found.find() && found.group(1).equals(scope.xid())) {
            scope.markConflict(found.group(2));
        }
    }
}

package treaty.dubbo;

import java.util.List;
import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.dubbo.rpc.Result;
import treaty.internal.Http;
import treaty.internal.Scope;

/**
 * What the filters send. A conflict returns twice: in the exception's text, because Triple drops a failure's
 * attachments, and in attachments, because an application's filter may replace the exception with a result.
 */
final class Attachments {
    static final String XID = "tx-xid";
    static final String SEATA_XID = "TX_XID";
    static final List<String> XIDS = List.of(XID, SEATA_XID, "tx_xid");
    static final String QUEUE = "tx-queue";
    static final String CALL = "tx-call";
    static final String RECEIPT = "tx-receipt";
    static final String CONFLICT_XID = "tx-conflict";
    static final String CONFLICT_ROW = "tx-conflict-row";
    static final List<String> OF_RESULTS = List.of(RECEIPT, CONFLICT_XID, CONFLICT_ROW);

    private static final Pattern CONFLICT = Pattern.compile("tx-conflict=(\\S+)(?: tx-conflict-row=(\\S+))?");

    private Attachments() { }

    /** Replaces any exception with one of the JDK, which any consumer can deserialize. */
    static void markConflict(Result response, String method, Scope scope) {
        String row = scope.conflictRow();
        response.setAttachment(CONFLICT_XID, scope.xid());
        if (row != null) {
            response.setAttachment(CONFLICT_ROW, row);
        }
        if (response.hasException()) {
            response.setException(new IllegalStateException(method + " met a lock conflict; repeat the whole"
                    + " transaction. tx-conflict=" + scope.xid() + (row == null ? "" : " tx-conflict-row=" + row)));
        }
    }

    /** Returns the value that the HTTP header of this name would have. The response or the error may be null. */
    static String header(Result response, Throwable error, String name) {
        Matcher found = CONFLICT.matcher(error == null ? "" : String.valueOf(error.getMessage()));
        if (name.startsWith(Http.CONFLICT_HEADER) && found.find()) {
            return found.group(name.equals(Http.ROW_HEADER) ? 2 : 1);
        }
        return response == null ? null : response.getAttachment(name.toLowerCase(Locale.ROOT));
    }
}

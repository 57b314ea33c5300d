package treaty.dubbo;

import java.lang.System.Logger.Level;
import java.util.List;
import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.dubbo.rpc.Result;
import treaty.internal.Coordinator;
import treaty.internal.Http;
import treaty.internal.Scope;

/**
 * What the filters send. A conflict or refusal returns twice: in the exception's text, because Triple drops a failure's
 * attachments, and in attachments, because an application's filter may replace the exception with a result.
 */
final class Attachments {
    static final String XID = "tx-xid";
    static final String SEATA_XID = "TX_XID";
    static final List<String> XIDS = List.of(XID, SEATA_XID, "tx_xid");
    static final String QUEUE = "tx-queue";
    static final String CALL = "tx-call";
    static final String READ_ONLY = "tx-read-only";
    static final String REFUSED = "tx-refused";
    static final String RECEIPT = "tx-receipt";
    static final String CONFLICT_XID = "tx-conflict";
    static final String CONFLICT_ROW = "tx-conflict-row";
    static final List<String> OF_RESULTS = List.of(RECEIPT, "tx-thrown", REFUSED, CONFLICT_XID, CONFLICT_ROW);

    private static final Pattern CONFLICT = Pattern.compile("tx-conflict=(\\S+)(?: tx-conflict-row=(\\S+))?");
    private static final Pattern REFUSAL = Pattern.compile(REFUSED + "=(\\w+)");

    private Attachments() { }

    static String nameOf(String header) {
        return header.toLowerCase(Locale.ROOT);
    }

    /** Adds the execution's tx-thrown or tx-refused. A refusal replaces any result or exception. */
    static void mark(Result response, String method, Scope scope) {
        scope.receipts().setMark((header, token) -> response.setAttachment(nameOf(header), token));
        if (scope.receipts().isRefused()) {
            String why = method + " has refused a read or write";
            Coordinator.LOG.log(Level.WARNING, why + ": " + scope.receipts().refusal(), response.getException());
            response.setValue(null);
            response.setException(new IllegalStateException(why + "; see the service's log. " + REFUSED + "="
                    + response.getAttachment(REFUSED)));
        }
    }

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
        String text = error == null ? "" : String.valueOf(error.getMessage());
        Matcher found = (name.equals(Http.REFUSED_HEADER) ? REFUSAL : CONFLICT).matcher(text);
        if ((name.startsWith(Http.CONFLICT_HEADER) || name.equals(Http.REFUSED_HEADER)) && found.find()) {
            return found.group(name.equals(Http.ROW_HEADER) ? 2 : 1);
        }
        return response == null ? null : response.getAttachment(nameOf(name));
    }
}

package treaty.internal;

import java.util.Collection;
import java.util.List;
import java.util.Set;

/** The names and limits of Treaty's HTTP calls. */
public final class Http {
    /** C services and Seata read the first name. The second survives proxies that drop names with an underscore. */
    public static final List<String> XID_HEADERS = List.of("TX_XID", "TX-XID");
    /** Marks an error response. Its value is the xid that met a lock conflict. */
    public static final String CONFLICT_HEADER = "TX-Conflict";
    /** Is beside it, with the row for which the caller's block can queue. */
    public static final String ROW_HEADER = "TX-Conflict-Row";
    /** Marks a request. Its value is the xid of a scope that queues. */
    public static final String QUEUE_HEADER = "TX-Queue";
    /** Asks for a receipt. Its value is the call's token. */
    public static final String CALL_HEADER = "TX-Call";
    /** Has that token and the callee's keys, or else PARTICIPANT_RECEIPT. */
    public static final String RECEIPT_HEADER = "TX-Receipt";
    public static final String PARTICIPANT_RECEIPT = "participant";
    /** Marks a participant's request, which must not write. Like the next two, its value is the call's token. */
    public static final String READ_ONLY_HEADER = "TX-Read-Only";
    /** Marks the response of an exception handler. */
    public static final String THROWN_HEADER = "TX-Thrown";
    /** Marks a response after a refused read, or after a refused write for a participant. */
    public static final String REFUSED_HEADER = "TX-Refused";
    /** A response has at most one of these, and only the transport sets it. */
    public static final List<String> VERDICT_HEADERS = List.of(RECEIPT_HEADER, THROWN_HEADER, REFUSED_HEADER);
    public static final Set<String> SAFE_METHODS = Set.of("GET", "HEAD", "OPTIONS");
    public static final int BODY_MAX = 64 << 20;

    private Http() { }

    /**
     * Returns the value that counts of a header, whose values may be null. Repeated tokens or receipts are joined, as by
     * a gateway, and so are invalid. Otherwise the first counts, so that a repeated conflict or refusal is not missed.
     */
    public static String valueOf(String name, Collection<String> values) {
        if (values == null || values.isEmpty()) {
            return null;
        }
        return name.equals(CALL_HEADER) || name.equals(RECEIPT_HEADER) ? String.join(", ", values) : values.iterator().next();
    }
}

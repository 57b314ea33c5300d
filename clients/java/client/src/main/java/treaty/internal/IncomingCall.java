package treaty.internal;

import java.util.function.UnaryOperator;

/**
 * The headers of a request that concern its receipt, over any transport.
 *
 * @param token null unless the caller asks for a receipt
 * @param route the handler's name, for errors
 * @param hasXid whether the request names an xid, even if its route does not join
 * @param isReadOnly whether the call comes from a participant
 */
public record IncomingCall(String token, String route, boolean hasXid, boolean isReadOnly) {
    static final IncomingCall NONE = new IncomingCall(null, null, false, false);

    /** The function returns the value for an HTTP header's name, or null. */
    public static IncomingCall of(String route, UnaryOperator<String> header) {
        String token = header.apply(Http.CALL_HEADER);
        if (!Receipts.isToken(token)) {
            return NONE;
        }
        return new IncomingCall(token, route, Http.XID_HEADERS.stream().anyMatch(name -> header.apply(name) != null),
                token.equals(header.apply(Http.READ_ONLY_HEADER)));
    }
}

package treaty.grpc;

import io.grpc.Metadata;
import java.util.List;
import treaty.internal.Http;

/** The metadata, which has the names and values of the HTTP headers. */
final class Keys {
    static final List<Metadata.Key<String>> XIDS = Http.XID_HEADERS.stream().map(Keys::of).toList();
    static final Metadata.Key<String> QUEUE = of(Http.QUEUE_HEADER);
    static final Metadata.Key<String> CONFLICT = of(Http.CONFLICT_HEADER);
    static final Metadata.Key<String> ROW = of(Http.ROW_HEADER);
    static final Metadata.Key<String> CALL = of(Http.CALL_HEADER);
    static final Metadata.Key<String> READ_ONLY = of(Http.READ_ONLY_HEADER);
    static final Metadata.Key<String> RECEIPT = of(Http.RECEIPT_HEADER);
    static final List<Metadata.Key<String>> VERDICTS = Http.VERDICT_HEADERS.stream().map(Keys::of).toList();

    private Keys() { }

    static Metadata.Key<String> of(String header) {
        return Metadata.Key.of(header, Metadata.ASCII_STRING_MARSHALLER);
    }

    /** Replaces the key's values with this one, or with none if it is null. */
    static void set(Metadata metadata, Metadata.Key<String> key, String value) {
        metadata.removeAll(key);
        if (value != null) {
            metadata.put(key, value);
        }
    }
}

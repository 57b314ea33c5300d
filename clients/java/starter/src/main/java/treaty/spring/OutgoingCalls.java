package treaty.spring;

import java.io.FilterInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.URI;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.function.BiConsumer;
import java.util.function.UnaryOperator;
import java.util.regex.Pattern;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.env.Environment;
import treaty.TreatyException;
import treaty.internal.Escapes;
import treaty.internal.Http;
import treaty.internal.Origins;
import treaty.internal.OutgoingCall;
import treaty.internal.Scope;

/** The rules for calls to other services, for any HTTP client. */
final class OutgoingCalls {
    static final int REDIRECTS_MAX = 10;
    static final int UNREAD_MAX = 16 << 20;

    private static final Pattern ENDLESS_TYPE = Pattern.compile("event-stream|ndjson");

    private final List<String> origins;

    OutgoingCalls(Environment environment) {
        origins = Origins.parse("treaty.origins",
                Binder.get(environment).bind("treaty.origins", Bindable.listOf(String.class)).orElse(List.of()));
    }

    boolean hasOrigins() {
        return !origins.isEmpty();
    }

    boolean isListed(String url) {
        String origin = Origins.lenient(url);
        return origin != null && origins.contains(origin);
    }

    /** Starts a call, or returns null if it carries neither an xid nor a token. Throws if the call is refused. */
    Call start(Scope scope, String method, String url) {
        if (scope == Scope.PUBLIC || scope == Scope.OUTSIDE) {
            return null;
        } else if (!isListed(url)) {
            Escapes.checkUnlistedCall(scope, method, url);
            return null;
        }
        var hop = new OutgoingCall(scope, method, Origins.withPath(url));
        if (scope.xid() == null) {
            return hop.token() == null ? null : new Call(scope, null, hop);
        }
        // After the block's end there is no work, and the callee can register no write.
        return new Call(scope, Http.SAFE_METHODS.contains(method) ? null
                : scope.tryStart("a call to a service, or its response, has not ended"), hop);
    }

    /** Returns where a response leads, or null. The clients' own redirects would take the xid along. */
    Redirect redirect(URI from, String method, int status, String location) {
        URI to = location != null && Set.of(301, 302, 303, 307, 308).contains(status) ? from.resolve(location) : null;
        String origin = to == null ? null : Origins.of(to);
        if (origin == null || origin.startsWith("http:") && Origins.of(from).startsWith("https:")) {
            return null;
        }
        boolean toGet = status == 303 && !method.equals("HEAD") || status < 303 && method.equals("POST");
        return new Redirect(to, toGet, origin.equals(Origins.of(from)), origins.contains(origin));
    }

    /** The next request. If it becomes a GET, it has no body. */
    record Redirect(URI url, boolean toGet, boolean sameOrigin, boolean listed) {
        boolean keeps(String header) {
            return switch (header.toLowerCase(Locale.ROOT)) {
                case "tx_xid", "tx-xid", "tx-queue" -> listed;
                case "tx-call", "tx-read-only" -> false;
                case "authorization", "cookie", "host" -> sameOrigin;
                case "content-length", "content-type" -> !toGet;
                default -> true;
            };
        }
    }

    /** A call to a listed service. Unless its work is null, the scope waits for the end of its response. */
    static final class Call {
        private final Scope scope;
        private final Scope.Work work;
        private volatile OutgoingCall hop;
        private volatile boolean drains = true;

        Call(Scope scope, Scope.Work work, OutgoingCall hop) {
            this.scope = scope;
            this.work = work;
            this.hop = hop;
        }

        void setHeaders(BiConsumer<String, String> set) {
            if (scope.xid() != null) {
                Http.XID_HEADERS.forEach(name -> set.accept(name, scope.xid()));
            }
            if (scope.queues()) {
                set.accept(Http.QUEUE_HEADER, scope.xid());
            }
            hop.headers().forEach(set);
        }

        /**
         * Records a redirect before it is followed, and returns the headers with the next token. An unlisted origin
         * gets none, and no write of a transaction.
         */
        Map<String, String> redirected(int status, UnaryOperator<String> header, String method, Redirect next) {
            check(status <= 303, header);
            hop.ended();
            String nextMethod = next.toGet() ? "GET" : method;
            if (!next.listed()) {
                Escapes.checkUnlistedCall(scope, nextMethod, next.url().toString());
            }
            hop = new OutgoingCall(scope, nextMethod, Origins.withPath(next.url().toString()));
            return next.listed() ? hop.headers() : Map.of();
        }

        private void check(boolean success, UnaryOperator<String> header) {
            TreatyException refusal = hop.responded(success, header);
            if (refusal != null) {
                throw refusal;
            }
        }

        /**
         * Records the response's head, and returns whether its body must be {@link #watch}ed. After a TreatyException,
         * the caller closes the response. Spring's clients take any status below 400 for a success.
         */
        boolean responded(int status, UnaryOperator<String> header) {
            check(status < 400, header);
            if (status >= 400) {
                hop.ended();
                finish(new IOException("a call to a service got status " + status));
            } else if (work != null) {
                work.stream();
            }
            drains = work != null || !ENDLESS_TYPE.matcher(String.valueOf(header.apply("Content-Type"))).find();
            return status < 400 && (work != null || hop.hasKeys());
        }

        /** Returns whether to read the rest of a body that the application leaves. A read's stream may never end. */
        boolean drains() {
            return drains;
        }

        /** Ends a call whose body has arrived whole. */
        void ended() {
            hop.ended();
            finish(null);
        }

        void finish(Throwable error) {
            if (work != null) {
                work.finish(error);
            }
        }

        /** Ends a call whose body has failed. */
        void cut(Throwable error) {
            if (work != null) {
                scope.lose("the response of a call to a service was cut", error);
            }
            finish(null);
        }

        /** The callee may write until the body ends, and cuts the body if such a write fails. */
        InputStream watch(InputStream body) {
            return new FilterInputStream(body) {
                private boolean ended;

                @Override
                public int read() throws IOException {
                    byte[] one = new byte[1];
                    return read(one, 0, 1) < 0 ? -1 : one[0] & 0xff;
                }

                @Override
                public int read(byte[] to, int offset, int length) throws IOException {
                    try {
                        int count = in.read(to, offset, length);
                        if (count < 0) {
                            end(null);
                        }
                        return count;
                    } catch (IOException e) {
                        end(e);
                        throw e;
                    }
                }

                @Override
                public void close() throws IOException {
                    try {
                        if (!ended && drains && readNBytes(UNREAD_MAX).length == UNREAD_MAX) {
                            end(new IOException("it was closed with over 16 MiB unread"));
                        }
                    } finally {
                        in.close();
                    }
                }

                private void end(IOException error) {
                    if (error != null && !ended) {
                        cut(error);
                    } else if (!ended) {
                        ended();
                    }
                    ended = true;
                }
            };
        }
    }
}

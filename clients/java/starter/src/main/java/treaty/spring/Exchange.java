package treaty.spring;

import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import treaty.Computation;
import treaty.DatabaseException;
import treaty.Once;
import treaty.internal.Context;
import treaty.internal.Coordinator;
import treaty.internal.Http;
import treaty.internal.Scope;

/** A request that names an xid, across its dispatches. It changes nothing until a route joins. */
final class Exchange {
    static final String KEY_HEADER = "Idempotency-Key";
    static final Duration HOLD_TIME = Duration.ofSeconds(10);
    /** Of a body that is kept in memory. */
    static final int BYTES_MAX = 1 << 20;

    private final RereadRequest request;
    private final HeldResponse response;
    private final HttpServletResponse wire;
    private volatile Context joined;
    private volatile Once.Arrival first;

    Exchange(HttpServletRequest request, HttpServletResponse response) {
        this.request = new RereadRequest(request);
        this.response = new HeldResponse(response);
        this.wire = response;
        request.setAttribute(Exchange.class.getName(), this);
    }

    static Exchange of(HttpServletRequest request) {
        return (Exchange) request.getAttribute(Exchange.class.getName());
    }

    HttpServletRequest request() {
        return request;
    }

    HttpServletResponse response() {
        return response;
    }

    /** Binds the thread, and returns whether the handler is to run. `once` may be null. */
    boolean join(String xid, Once once, HttpServletRequest dispatched) throws IOException, ServletException {
        if (joined == null) {
            var context = new Context(Scope.joined(xid), null, null);
            context.scope().setQueues(xid.equals(request.getHeader(Http.QUEUE_HEADER)));
            Once.Response replay = once == null ? null : claim(context, once, dispatched);
            if (replay != null) {
                send(wire, replay);
                return false;
            }
            joined = context;
            response.hold(context.scope(), once != null);
        }
        joined.bind();
        return true;
    }

    private Once.Response claim(Context context, Once once, HttpServletRequest dispatched)
            throws IOException, ServletException {
        byte[] content = request.content(dispatched);
        if (content == null) {
            return Once.Response.error(413, "TooLarge", "the request's body exceeds 1 MiB");
        }
        try {
            return context.call(() -> {
                Once.Arrival arrival = once.arrive(request.getHeader(KEY_HEADER), request.getMethod(),
                        request.getRequestURI(), request.getQueryString(), content);
                Once.Response replay = arrival.claim();
                first = replay == null ? arrival : null;
                return replay;
            });
        } catch (DatabaseException e) {
            return unknown(context.scope(), e);
        }
    }

    /** If the route has joined, runs the check in its transaction before the caller can see a status below 400. */
    void beforeSuccess(Runnable check) {
        if (joined != null) {
            response.beforeSettling(() -> joined.call(Computation.of(check::run)));
        }
    }

    /** Ends a request whose exception goes on to the container, which answers 500. */
    void fail(Throwable error) {
        if (joined != null) {
            joined.scope().note(error);
            response.abandon();
            store(failed(HttpServletResponse.SC_INTERNAL_SERVER_ERROR));
        }
    }

    /** Sends the held response, or else says why the caller cannot count on it. */
    void finish() throws IOException {
        if (joined == null) {
            return;
        }
        Scope scope = joined.scope();
        if (response.isLeftToContainer()) {
            store(failed(wire.getStatus()));
            return;
        }
        response.drain();
        Scope.Problem problem = wire.getStatus() < 400 ? response.settle() : null;
        Once.Response replacement = null;
        if (problem != null) {
            String why = "the request's work in " + scope.xid() + " is still open or has failed";
            // The cause stays in the log, because an SQL error may hold private data.
            Coordinator.LOG.log(Level.ERROR, why + ": " + problem.text() + "; commit before responding", problem.cause());
            if (wire.isCommitted()) {
                throw new IOException(why + ", so its response is cut");
            }
            replacement = marked(scope, 500, "Unfinished", why + "; roll back, and see the service's log");
        } else if (response.isTooLarge()) {
            replacement = marked(scope, 500, "TooLarge", "the response exceeds the 1 MiB that can be stored; roll back");
        }
        Once.Response unstored = first == null ? null : store(replacement != null ? replacement : response.snapshot());
        if (unstored == null && replacement == null) {
            response.release();
        } else {
            wire.reset();
            send(wire, unstored != null ? unstored : replacement);
        }
    }

    /** Returns null, or what to answer if a repeat cannot get the same response. */
    private Once.Response store(Once.Response answer) {
        try {
            if (first != null) {
                joined.call(Computation.of(() -> first.store(answer)));
            }
            return null;
        } catch (DatabaseException e) {
            return unknown(joined.scope(), e);
        }
    }

    /** Stands for the container's error page, which comes too late to be stored. */
    private Once.Response failed(int status) {
        return marked(joined.scope(), status, "Failed", "the call failed; roll back, and see the service's log");
    }

    private static Once.Response unknown(Scope scope, DatabaseException cause) {
        Coordinator.LOG.log(Level.ERROR, "a call in " + scope.xid() + " has no result in treaty_calls", cause);
        return marked(scope, 503, "Unknown",
                "the result of this call in " + scope.xid() + " is unknown; roll back, and see the service's log");
    }

    private static Once.Response marked(Scope scope, int status, String name, String message) {
        Once.Response plain = Once.Response.error(status, name, message);
        List<List<String>> headers = new ArrayList<>(plain.headers());
        if (scope.hasConflict()) {
            headers.add(List.of(Http.CONFLICT_HEADER, scope.xid()));
            if (scope.conflictRow() != null) {
                headers.add(List.of(Http.ROW_HEADER, scope.conflictRow()));
            }
        }
        return new Once.Response(status, headers, plain.body());
    }

    static void send(HttpServletResponse to, Once.Response answer) throws IOException {
        to.setStatus(answer.status());
        Set<String> replaced = new HashSet<>();
        for (List<String> header : answer.headers()) {
            if (replaced.add(header.get(0).toLowerCase(Locale.ROOT))) {
                to.setHeader(header.get(0), header.get(1));
            } else {
                to.addHeader(header.get(0), header.get(1));
            }
        }
        to.getOutputStream().write(answer.body());
    }
}

package treaty.spring;

import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Objects;
import java.util.Set;
import org.springframework.web.servlet.HandlerMapping;
import treaty.Computation;
import treaty.DatabaseException;
import treaty.Once;
import treaty.internal.Context;
import treaty.internal.Coordinator;
import treaty.internal.Http;
import treaty.internal.IncomingCall;
import treaty.internal.Receipts;
import treaty.internal.Scope;

/** A request that names an xid or asks for a receipt, across its dispatches. It changes nothing before its handler. */
final class Exchange {
    static final String KEY_HEADER = "Idempotency-Key";
    static final Duration HOLD_TIME = Duration.ofSeconds(10);
    /** Of a body that is kept in memory. */
    static final int BYTES_MAX = 1 << 20;

    private final RereadRequest request;
    private final HeldResponse response;
    private final HttpServletResponse wire;
    private final String token;
    /** Null unless the request has reached a route that joins, or has asked for a receipt and reached any route. */
    private volatile Context handling;
    private volatile Once.Arrival first;
    /** Of Once's statements, which open no key, and repeat themselves after a conflict. */
    private volatile Context ofOnce;
    private volatile boolean returned;
    private volatile boolean threw;
    private volatile boolean hasAnsweredRefusal;

    Exchange(HttpServletRequest request, HttpServletResponse response) {
        this.request = new RereadRequest(request);
        this.token = header(request, Http.CALL_HEADER);
        this.response = new HeldResponse(response, isAsked());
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

    static String header(HttpServletRequest request, String name) {
        return Http.valueOf(name, Collections.list(request.getHeaders(name)));
    }

    boolean isAsked() {
        return Receipts.isToken(token);
    }

    boolean isHandled() {
        return handling != null;
    }

    private boolean hasJoined() {
        return handling != null && handling.scope().xid() != null;
    }

    private Context newContext(String xid) {
        Object pattern = request.getAttribute(HandlerMapping.BEST_MATCHING_PATTERN_ATTRIBUTE);
        Scope scope = Scope.ofRequest(xid,
                IncomingCall.of(request.getMethod() + " " + Objects.toString(pattern, "/"), name -> header(request, name)));
        boolean redirected = needsReceipt() && Http.SAFE_METHODS.contains(request.getMethod());
        // A route that does not join may have written, and then forwarded to this one.
        if (redirected || handling != null && handling.scope().receipts().end() == null) {
            scope.receipts().withhold();
        }
        return new Context(scope, null, null);
    }

    /** Binds the thread for a route that does not join. The request has asked for a receipt. */
    void enter() {
        if (handling == null) {
            handling = newContext(null);
            response.hold(handling.scope(), false);
        }
        handling.bind();
    }

    /** Binds the thread, and returns whether the handler is to run. `once` may be null. */
    boolean join(String xid, Once once, HttpServletRequest dispatched) throws IOException, ServletException {
        if (!hasJoined()) {
            Context context = newContext(xid);
            handling = null;
            context.scope().setQueues(xid.equals(request.getHeader(Http.QUEUE_HEADER)));
            if (once != null) {
                ofOnce = new Context(Scope.joined(xid), null, null);
                ofOnce.scope().setQueues(context.scope().queues());
                Once.Response replay = claim(ofOnce, once, dispatched);
                if (replay != null) {
                    send(wire, forRepeat(replay, context.scope().receipts()));
                    return false;
                }
            }
            handling = context;
            response.hold(context.scope(), once != null);
        }
        handling.bind();
        return true;
    }

    private static Once.Response forRepeat(Once.Response stored, Receipts repeat) {
        List<List<String>> headers = new ArrayList<>();
        for (List<String> header : stored.headers()) {
            String value = HeldResponse.isVerdict(header.get(0)) ? repeat.replay(header.get(1)) : header.get(1);
            if (value != null) {
                headers.add(List.of(header.get(0), value));
            }
        }
        return new Once.Response(stored.status(), headers, stored.body());
    }

    /** Records that the handler has a result, so that a message converter's flush starts no stream. */
    void beforeBody() {
        if (isAsked() && handling != null) {
            response.ignoreFlushes();
            if (!hasJoined()) { // filters such as Spring Session's write when the body starts
                Context.PUBLIC.bind();
            }
        }
    }

    void handlerReturned() {
        returned = true;
        beforeBody();
        beforeEndOfForward(); // its view may be one
    }

    /** Records an exception that an exception handler may answer with any status. A missing route is no decline. */
    void handlerThrew(Throwable error, boolean hasRoute) {
        threw = true;
        if (isAsked() && handling != null) {
            handling.scope().note(error);
            handling.scope().receipts().withhold();
            if (hasRoute) {
                handling.scope().receipts().markThrown();
            }
            beforeBody();
        }
    }

    /** Returns whether a success without a receipt keeps the caller from committing. */
    boolean needsReceipt() {
        return isAsked() && token.startsWith("w");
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
        if (hasJoined()) {
            response.beforeSettling(() -> handling.call(Computation.of(check::run)));
        }
    }

    /** Ends a request whose exception goes on to the container, which answers 500. */
    void fail(Throwable error) {
        if (handling != null) {
            handling.scope().note(error);
            endWithoutReceipt();
            response.abandon();
            store(failed(HttpServletResponse.SC_INTERNAL_SERVER_ERROR));
        }
    }

    private void endWithoutReceipt() {
        if (isAsked() && handling.scope().receipts().hasWorked()) {
            handling.scope().settle(HOLD_TIME, false); // an open local transaction may still roll back
        }
        endExecution(false);
    }

    /** Sets the receipt, if one is due. Returns false if a stream has sent one that it has not earned. */
    private boolean endExecution(boolean settled) {
        Receipts receipts = handling.scope().receipts();
        String receipt = receipts.end();
        int status = wire.getStatus();
        boolean earned = receipt != null && settled && returned && !response.isTooLarge()
                && (status < 301 || status > 303 || receipts.hasWorked()); // a login check redirects, too
        if (!response.hasSentReceipt()) {
            if (earned) {
                wire.setHeader(Http.RECEIPT_HEADER, receipt);
            }
            return true;
        }
        boolean counts = needsReceipt() || receipts.hasWorked() || receipts.isRefused();
        if (!earned && counts && hasJoined()) { // a gateway that speaks HTTP/1.0 to this service hides the cut
            receipts.reportFailure();
        }
        return earned || !counts;
    }

    /**
     * Answers in the place of a handler that has had work refused. It may have swallowed the error, as a login does with
     * its failure counter's. Returns whether that answer has been sent.
     */
    private boolean answerRefusal() throws IOException {
        String refusal = handling.scope().receipts().refusal();
        if (refusal != null && !hasAnsweredRefusal && !wire.isCommitted()) {
            hasAnsweredRefusal = true;
            Coordinator.LOG.log(Level.ERROR, refusal);
            Once.Response answer = marked(handling.scope(), 500, "Refused", refusal);
            wire.reset();
            wire.setContentLength(answer.body().length);
            send(wire, answer);
            wire.flushBuffer();
        }
        return hasAnsweredRefusal;
    }

    /** The container closes the response at the end of a forward, so a refusal cannot wait for {@link #finish}. */
    void beforeEndOfForward() {
        try {
            if (handling != null) {
                answerRefusal();
            }
        } catch (IOException e) {
            Coordinator.LOG.log(Level.DEBUG, "the caller has left before its refusal", e);
        }
    }

    /** Sends the held response, or else says why the caller cannot count on it. */
    void finish() throws IOException {
        if (handling == null) {
            return;
        }
        Scope scope = handling.scope();
        int status = wire.getStatus();
        if (response.isLeftToContainer()) {
            endWithoutReceipt();
            store(failed(status));
            return;
        }
        response.drain();
        if (scope.receipts().isRefused()) {
            endWithoutReceipt();
            if (!answerRefusal()) {
                throw new IOException(scope.receipts().refusal() + "; its response is cut");
            }
            return;
        }
        Scope.Problem problem = status < 400 ? response.settle() : null;
        if (status >= 500 || status >= 400 && threw) {
            endWithoutReceipt();
        } else if (isAsked() && !endExecution((status < 400 ? problem : scope.settle(HOLD_TIME, true)) == null)
                && problem == null) {
            problem = new Scope.Problem("its handler failed after the response had started", null);
        }
        Once.Response replacement = null;
        if (problem != null) {
            String why = "the request's work" + (hasJoined() ? " in " + scope.xid() : "") + " is still open or has failed";
            // The cause stays in the log, because an SQL error may hold private data.
            Coordinator.LOG.log(Level.ERROR, why + ": " + problem.withAdvice("commit before responding, or mark work that"
                    + " is no part of the transaction, such as an audit log, @Outside"), problem.cause());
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
                ofOnce.call(Computation.of(() -> first.store(answer)));
            }
            return null;
        } catch (DatabaseException e) {
            return unknown(handling.scope().hasConflict() ? handling.scope() : ofOnce.scope(), e);
        }
    }

    /** Stands for the container's error page, which comes too late to be stored. */
    private Once.Response failed(int status) {
        return marked(handling.scope(), status, "Failed", "the call failed; roll back, and see the service's log");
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
        if (scope.receipts().isRefused()) {
            scope.receipts().setMark((header, value) -> headers.add(List.of(header, value)));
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

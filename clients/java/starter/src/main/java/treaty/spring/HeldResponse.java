package treaty.spring;

import jakarta.servlet.ServletOutputStream;
import jakarta.servlet.WriteListener;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpServletResponseWrapper;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.OutputStreamWriter;
import java.io.PrintWriter;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import treaty.Once;
import treaty.internal.Http;
import treaty.internal.Scope;

/**
 * Keeps the body of an exchange from the caller until the request's work has succeeded. The status and the headers
 * go to the container, which sends nothing without a body or a flush. A handler that flushes, or exceeds 1 MiB, starts
 * a stream as soon as no work is open.
 */
final class HeldResponse extends HttpServletResponseWrapper {
    private final ByteArrayOutputStream held = new ByteArrayOutputStream();
    /** The request has asked for a receipt. */
    private final boolean asked;
    private volatile boolean ignoresFlushes;
    private volatile boolean sentReceipt;
    private volatile Phase phase = Phase.PASSING;
    private volatile Scope scope;
    /** Once must store the response, so it cannot be streamed. */
    private boolean whole;
    private boolean draining;
    private Scope.Problem problem;
    private PrintWriter writer;
    private volatile Runnable pendingCheck;

    private enum Phase { PASSING, HOLDING, TOO_LARGE, FAILED, LEFT_TO_CONTAINER }

    HeldResponse(HttpServletResponse response, boolean asked) {
        super(response);
        this.asked = asked;
    }

    void ignoreFlushes() {
        ignoresFlushes = true;
    }

    boolean hasSentReceipt() {
        return sentReceipt;
    }

    static boolean isVerdict(String header) {
        return Http.VERDICT_HEADERS.stream().anyMatch(name -> name.equalsIgnoreCase(header));
    }

    /** A handler may relay the headers of its own callee. */
    @Override
    public void setHeader(String name, String value) {
        if (!asked || !isVerdict(name)) {
            super.setHeader(name, value);
        }
    }

    @Override
    public void addHeader(String name, String value) {
        if (!asked || !isVerdict(name)) {
            super.addHeader(name, value);
        }
    }

    void hold(Scope joined, boolean keepWhole) {
        whole = keepWhole;
        scope = joined;
        phase = Phase.HOLDING;
    }

    /** Sets a check that runs once, when a successful response next waits for the request's work. */
    void beforeSettling(Runnable check) {
        pendingCheck = check;
    }

    boolean isTooLarge() {
        return phase == Phase.TOO_LARGE;
    }

    boolean isLeftToContainer() {
        return phase == Phase.LEFT_TO_CONTAINER;
    }

    /** Waits for the request's work, and returns null if it has succeeded. */
    Scope.Problem settle() {
        return problem != null ? problem : settle(Exchange.HOLD_TIME, true);
    }

    private Scope.Problem settle(Duration limit, boolean streams) {
        Runnable check = pendingCheck;
        pendingCheck = null;
        if (check != null) {
            check.run();
        }
        return scope.settle(limit, streams);
    }

    /** Moves the writer's buffer into the body, without a flush. */
    void drain() {
        if (writer != null) {
            draining = true;
            writer.flush();
            draining = false;
        }
    }

    Once.Response snapshot() {
        setMarks(getStatus());
        List<List<String>> headers = new ArrayList<>();
        for (String name : new LinkedHashSet<>(getHeaderNames())) {
            if (!name.equalsIgnoreCase("Content-Type")) {
                getHeaders(name).forEach(value -> headers.add(List.of(name, value)));
            }
        }
        if (getContentType() != null) {
            headers.add(List.of("Content-Type", getContentType()));
        }
        return new Once.Response(getStatus(), headers, held.toByteArray());
    }

    void release() throws IOException {
        if (phase == Phase.HOLDING) {
            phase = Phase.PASSING;
            setMarks(getStatus());
            held.writeTo(super.getOutputStream());
            held.reset();
        }
    }

    /** A caller waits only for the body of such a response, so no other can be cut. */
    private boolean hasSuccessBody() {
        return getStatus() / 100 == 2 && getStatus() != SC_NO_CONTENT && getStatus() != SC_RESET_CONTENT;
    }

    private void startStream() throws IOException {
        String receipt = asked && hasSuccessBody() ? scope.receipts().startStream() : null;
        if (receipt != null) {
            sentReceipt = true;
            super.setHeader(Http.RECEIPT_HEADER, receipt);
            if (!ignoresFlushes && receipt.startsWith("w")) {
                setContentLengthLong(-1); // or the body could end before the handler
            }
        }
        release();
    }

    /** Drops the body, because the container answers with an error page. */
    void abandon() {
        setMarks(SC_INTERNAL_SERVER_ERROR);
        phase = Phase.LEFT_TO_CONTAINER;
    }

    private void setMarks(int status) {
        scope.receipts().setMark(super::setHeader);
        if ((asked || status >= SC_BAD_REQUEST) && scope.hasConflict()) {
            setHeader(Http.CONFLICT_HEADER, scope.xid());
            if (scope.conflictRow() != null) {
                setHeader(Http.ROW_HEADER, scope.conflictRow());
            }
        }
    }

    private void append(byte[] bytes, int offset, int length) throws IOException {
        if (phase != Phase.LEFT_TO_CONTAINER && scope.receipts().isRefused()) {
            return; // the exchange replaces the response, or cuts it
        } else if (phase == Phase.HOLDING && held.size() + length > Exchange.BYTES_MAX) {
            problem = whole || getStatus() >= SC_BAD_REQUEST ? null : settle(Exchange.HOLD_TIME, false);
            if (whole || problem != null) {
                phase = whole ? Phase.TOO_LARGE : Phase.FAILED;
            } else {
                startStream();
            }
        }
        if (phase == Phase.HOLDING) {
            held.write(bytes, offset, length);
        } else if (phase == Phase.PASSING) {
            super.getOutputStream().write(bytes, offset, length);
        }
    }

    /** Does not wait, because the open local transaction may be the flushing thread's. */
    @Override
    public void flushBuffer() throws IOException {
        drain();
        flushBody();
    }

    private void flushBody() throws IOException {
        if (phase == Phase.HOLDING && !whole && !ignoresFlushes && (!asked || hasSuccessBody())
                && !scope.receipts().isRefused()
                && (getStatus() >= SC_BAD_REQUEST || settle(Duration.ZERO, false) == null)) {
            startStream();
        }
        if (phase == Phase.PASSING) {
            super.flushBuffer();
        }
    }

    @Override
    public void sendError(int status) throws IOException {
        sendError(status, null);
    }

    @Override
    public void sendError(int status, String message) throws IOException {
        if (phase == Phase.HOLDING && scope.receipts().isRefused()) {
            return; // the exchange answers in its place
        } else if (scope != null) {
            abandon();
        }
        super.sendError(status, message);
    }

    @Override
    public void sendRedirect(String location) throws IOException {
        if (phase != Phase.HOLDING) {
            super.sendRedirect(location);
            return;
        } else if (scope.receipts().isRefused()) {
            return; // the exchange answers in its place
        }
        resetBuffer();
        setStatus(SC_FOUND);
        setHeader("Location", location);
    }

    @Override
    public void resetBuffer() {
        drain();
        super.resetBuffer();
        held.reset();
    }

    @Override
    public void reset() {
        drain();
        super.reset();
        held.reset();
    }

    @Override
    public PrintWriter getWriter() throws IOException {
        if (scope == null) {
            return super.getWriter();
        } else if (writer == null) {
            setCharacterEncoding(getCharacterEncoding()); // as the container does, for the Content-Type
            writer = new PrintWriter(new OutputStreamWriter(getOutputStream(), getCharacterEncoding()));
        }
        return writer;
    }

    @Override
    public ServletOutputStream getOutputStream() throws IOException {
        return scope == null ? super.getOutputStream() : new Body();
    }

    private final class Body extends ServletOutputStream {
        @Override
        public void write(int b) throws IOException {
            append(new byte[] {(byte) b}, 0, 1);
        }

        @Override
        public void write(byte[] bytes, int offset, int length) throws IOException {
            append(bytes, offset, length);
        }

        @Override
        public void flush() throws IOException {
            if (!draining) {
                flushBody();
            }
        }

        @Override
        public boolean isReady() {
            return true;
        }

        @Override
        public void setWriteListener(WriteListener listener) {
            throw new IllegalStateException("a route that joins a transaction cannot write without blocking");
        }
    }
}

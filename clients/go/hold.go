package treaty

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"sync"
	"time"

	"treaty.invalid/treaty/internal/scope"
	"treaty.invalid/treaty/internal/writer"
)

const (
	holdTime = 10 * time.Second
	holdMax  = 1 << 20 // bytes of a response in memory
)

// heldResponse keeps a successful response from the caller until the handler
// has returned and the request's writes are committed. A handler that flushes,
// exceeds holdMax or outlasts the limit needs only the second condition.
//
// For a caller that asks for a receipt it holds any status, because the
// receipt and the withdrawal of the key depend on how the handler ends.
type heldResponse struct {
	inner   http.ResponseWriter
	scope   *scope.Scope
	request *http.Request
	limit   time.Duration
	header  http.Header // the handler's own, since the timer may write to inner

	mutex    sync.Mutex
	status   int
	snapshot http.Header // header, as of the status
	body     []byte
	timer    *time.Timer
	released bool
	sent     bool  // inner has its status
	failure  error // the caller got this error instead of the response
	receipt  string
	sentMark string
}

func serveHeld(next http.Handler, w http.ResponseWriter, r *http.Request, s *scope.Scope, limit time.Duration) {
	h := &heldResponse{inner: w, scope: s, request: r, limit: limit, header: w.Header().Clone()}
	finished := false
	defer func() { // a panic discards the held response
		h.mutex.Lock()
		defer h.mutex.Unlock()
		if h.released = true; h.timer != nil {
			h.timer.Stop()
		}
		if !finished {
			s.NoteThrown()
			_ = s.CannotJoin() // only the mark can tell the caller
		}
		if s.EndExecution(limit); !finished && h.receipt != "" {
			s.Revoke(r.Context()) // a recovery middleware further out may end the body whole
		}
		if !h.sent {
			if !finished && s.Mark(h.header.Values) == scope.RefusedMark {
				w.Header().Set(scope.RefusedMark, s.Execution.Token) // it may be an inner middleware's
			}
			h.mark(w.Header(), http.StatusInternalServerError) // for the response of outer code, such as a recovery middleware
		}
	}()
	next.ServeHTTP(h, r)

	h.mutex.Lock()
	defer h.mutex.Unlock()
	var err error
	if h.status < 400 && h.failure == nil {
		err = s.Settle(limit)
		s.EndExecution(0)
	} else {
		s.EndExecution(limit)
	}
	switch {
	case !h.released && h.answerRefusal():
	case h.status == 0 && err == nil:
		// The status is left to outer code, such as chi's Timeout or Echo's error handler.
		h.receipt = s.Receipt(http.StatusOK, h.header.Get(receiptHeader))
	case h.status == 0:
		h.status = http.StatusInternalServerError
		h.release(err)
	case !h.released:
		h.receipt = s.Receipt(h.status, h.snapshot.Get(receiptHeader))
		h.release(err)
	case err == nil && h.failure == nil && h.sentMark != scope.RefusedMark && s.Mark(nil) == scope.RefusedMark,
		err == nil && h.receipt != "" && (s.XID != "" || mayWrite(r.Method)) && s.Receipt(h.status, h.snapshot.Get(receiptHeader)) == "":
		err = errors.New("the handler has failed after its receipt was sent")
		fallthrough
	case err != nil:
		logf(nil, "treaty: aborting a streamed response in %s: %v", s.XID, err)
		panic(http.ErrAbortHandler)
	}
	if finished = true; h.failure == nil {
		replaceHeader(w.Header(), h.header) // for trailers
		h.mark(w.Header(), h.status)        // gin sends the header only now
	}
}

// mark adds the headers for the caller's package.
func (h *heldResponse) mark(header http.Header, status int) {
	markConflict(header, h.scope, status)
	h.sentMark = setMark(header, h.scope)
	if h.receipt != "" && h.sentMark == "" {
		header.Set(receiptHeader, h.receipt)
	} else if h.scope.Execution != nil {
		header.Del(receiptHeader)
	}
}

func replaceHeader(to, from http.Header) {
	clear(to)
	maps.Copy(to, from)
}

// start sets the status, unless it is set.
func (h *heldResponse) start(status int) {
	asked := h.scope.Execution != nil
	if asked && (isRecovering() || h.released && h.status == 0) { // the latter is Echo's error handler
		h.scope.NoteThrown()
	}
	if h.status != 0 {
		return
	}
	h.status, h.snapshot = status, h.header.Clone()
	if h.released || status >= 400 && !asked || status == http.StatusSwitchingProtocols {
		h.receipt = "" // after the handler's return, an error handler responds
		h.release(nil)
		return
	}
	if status < 400 {
		h.scope.NoteAnswer(routeOf(h.request))
		h.scope.Close()
	}
	h.timer = time.AfterFunc(h.limit, func() {
		h.mutex.Lock()
		defer h.mutex.Unlock()
		if !h.released {
			h.stream(h.scope.SettleLocal(0))
			h.flushInner()
		}
	})
}

// canCut reports whether the caller waits for the end of the body, and so would notice a failure after the header.
func (h *heldResponse) canCut() bool {
	return h.status/100 == 2 && h.status != http.StatusNoContent && h.request.Method != http.MethodHead
}

// stream is release while the handler still runs.
func (h *heldResponse) stream(failure error) {
	if h.status >= 400 {
		failure = nil
	} else if failure == nil && h.canCut() {
		h.receipt = h.scope.Receipt(h.status, h.snapshot.Get(receiptHeader))
	}
	if h.receipt != "" {
		h.snapshot.Del("Content-Length") // the body must not end before the handler
	}
	h.release(failure)
}

// answerRefusal answers in the handler's place, and returns true, if the request has read without joining,
// or has had work refused. The handler may have swallowed that error, as a login does with its failure counter's.
func (h *heldResponse) answerRefusal() bool {
	if h.status != http.StatusUnauthorized { // else a login check has answered before the route could join
		_ = h.scope.CannotJoin()
	}
	refusal := h.scope.Refusal()
	if refusal == nil {
		return false
	}
	h.status, h.released, h.sent, h.failure, h.receipt = http.StatusInternalServerError, true, true, refusal, ""
	h.mark(h.inner.Header(), http.StatusInternalServerError)
	logf(nil, "%v", refusal)
	answerError(h.inner, h.status, "Refused", refusal.Error())
	return true
}

// release sends the response so far, or else the failure.
func (h *heldResponse) release(failure error) {
	if h.answerRefusal() {
		return
	}
	h.released, h.sent, h.failure = true, true, failure
	if failure != nil {
		h.receipt = ""
		h.mark(h.inner.Header(), http.StatusInternalServerError)
		answerUnfinished(h.inner, h.scope.XID, failure)
		return
	}
	replaceHeader(h.inner.Header(), h.snapshot)
	h.mark(h.inner.Header(), h.status)
	h.inner.WriteHeader(h.status)
	if len(h.body) > 0 {
		_, _ = h.inner.Write(h.body) // the next Write reports a lost connection
	}
	h.body = nil
}

func (h *heldResponse) flushInner() {
	if flusher, ok := writer.UnwrapTo[http.Flusher](h.inner); ok {
		flusher.Flush()
	}
}

func (h *heldResponse) Header() http.Header         { return h.header }
func (h *heldResponse) Unwrap() http.ResponseWriter { return h.inner }

func (h *heldResponse) WriteHeader(status int) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	if status >= 200 || status == http.StatusSwitchingProtocols {
		h.start(status)
	} else if h.status == 0 {
		replaceHeader(h.inner.Header(), h.header.Clone())
		h.inner.WriteHeader(status)
	}
}

func (h *heldResponse) Write(p []byte) (int, error) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	h.start(http.StatusOK)
	if !h.released && len(h.body)+len(p) <= holdMax {
		h.body = append(h.body, p...)
		return len(p), nil
	}
	if !h.released {
		err := h.scope.SettleLocal(h.limit)
		if err != nil {
			err = fmt.Errorf("%w, and the response exceeds the %d bytes that can be held", err, holdMax)
		}
		h.stream(err)
	}
	if h.failure != nil {
		return 0, h.failure
	} else if refusal := h.scope.Refusal(); refusal != nil {
		return 0, refusal // serveHeld cuts the stream
	}
	return h.inner.Write(p)
}

// Flush does not wait, because the open local transaction may be its caller's.
func (h *heldResponse) Flush() {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	h.start(http.StatusOK)
	if !h.released && (h.scope.Execution == nil || h.canCut()) && h.scope.SettleLocal(0) == nil {
		h.stream(nil)
	}
	if h.released {
		h.flushInner()
	}
}

func (h *heldResponse) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	hijacker, ok := writer.UnwrapTo[http.Hijacker](h.inner)
	if !ok {
		return nil, nil, http.ErrNotSupported
	}
	if h.status != 0 && !h.released {
		h.release(h.scope.SettleLocal(h.limit))
	}
	conn, buffer, err := hijacker.Hijack()
	if err == nil {
		h.status, h.released, h.failure = http.StatusSwitchingProtocols, true, http.ErrHijacked
	}
	return conn, buffer, err
}

// CloseNotify is deprecated in net/http, but gin's Stream requires it.
func (h *heldResponse) CloseNotify() <-chan bool {
	if notifier, ok := writer.UnwrapTo[http.CloseNotifier](h.inner); ok {
		return notifier.CloseNotify()
	}
	return nil
}

// answerUnfinished keeps the cause in the log, because an SQL error may hold private data.
func answerUnfinished(w http.ResponseWriter, xid string, cause error) {
	logf(nil, "treaty: answering 500 instead of a success in %s: %v; commit before responding", xid, cause)
	answerError(w, http.StatusInternalServerError, "Unfinished",
		"the request's work in "+xid+" is still open or has failed; roll back, and see the service's log")
}

func answerError(w http.ResponseWriter, status int, name, message string) {
	body, _ := json.Marshal(Refusal{name, message})
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", fmt.Sprint(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body)
}

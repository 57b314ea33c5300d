package treaty

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"treaty.invalid/treaty/internal/scope"
)

const (
	holdTime = 10 * time.Second
	holdMax  = 1 << 20 // bytes of a response in memory
)

// heldResponse keeps a successful response from the caller until the handler
// has returned and the request's writes are committed. A handler that flushes,
// exceeds holdMax or outlasts the limit needs only the second condition.
type heldResponse struct {
	inner  http.ResponseWriter
	scope  *scope.Scope
	limit  time.Duration
	header http.Header // the handler's own, since the timer may write to inner

	mutex    sync.Mutex
	status   int
	snapshot http.Header // header, as of the status
	body     []byte
	timer    *time.Timer
	released bool
	sent     bool  // inner has its status
	failure  error // the caller got this error instead of the response
}

func serveHeld(next http.Handler, w http.ResponseWriter, r *http.Request, s *scope.Scope, limit time.Duration) {
	h := &heldResponse{inner: w, scope: s, limit: limit, header: w.Header().Clone()}
	defer func() { // a panic discards the held response
		h.mutex.Lock()
		defer h.mutex.Unlock()
		if h.released = true; h.timer != nil {
			h.timer.Stop()
		}
		if !h.sent {
			markConflict(w.Header(), s) // for the error response of outer code, such as a recovery middleware
		}
	}()
	next.ServeHTTP(h, r)

	h.mutex.Lock()
	defer h.mutex.Unlock()
	if h.status == 0 {
		// The status is left to outer code, such as chi's Timeout or Echo's error handler.
		if err := s.Settle(limit); err != nil {
			h.status = http.StatusInternalServerError
			h.release(err)
		}
	} else if h.status < 400 && h.failure == nil {
		if err := s.Settle(limit); !h.released {
			h.release(err)
		} else if err != nil {
			logf(nil, "treaty: aborting a streamed response in %s: %v", s.XID, err)
			panic(http.ErrAbortHandler)
		}
	}
	if h.failure == nil {
		replaceHeader(w.Header(), h.header) // for trailers
		if h.status >= 400 {
			markConflict(w.Header(), s) // gin sends the header only now
		}
	}
}

func replaceHeader(to, from http.Header) {
	for name := range to {
		delete(to, name)
	}
	for name, values := range from {
		to[name] = values
	}
}

// start sets the status, unless it is set.
func (h *heldResponse) start(status int) {
	if h.status != 0 {
		return
	}
	h.status, h.snapshot = status, h.header.Clone()
	if h.released || status >= 400 || status == http.StatusSwitchingProtocols {
		h.release(nil)
		return
	}
	h.scope.Close()
	h.timer = time.AfterFunc(h.limit, func() {
		h.mutex.Lock()
		defer h.mutex.Unlock()
		if !h.released {
			h.release(h.scope.SettleLocal(0))
			h.flushInner()
		}
	})
}

// release sends the response so far, or else the failure.
func (h *heldResponse) release(failure error) {
	h.released, h.sent, h.failure = true, true, failure
	if failure != nil {
		markConflict(h.inner.Header(), h.scope)
		answerUnfinished(h.inner, h.scope.XID, failure)
		return
	}
	replaceHeader(h.inner.Header(), h.snapshot)
	if h.status >= 400 {
		markConflict(h.inner.Header(), h.scope)
	}
	h.inner.WriteHeader(h.status)
	if len(h.body) > 0 {
		_, _ = h.inner.Write(h.body) // the next Write reports a lost connection
	}
	h.body = nil
}

func (h *heldResponse) flushInner() {
	if flusher, ok := unwrapTo[http.Flusher](h.inner); ok {
		flusher.Flush()
	}
}

// unwrapTo finds an optional interface of w, as http.ResponseController does.
func unwrapTo[T any](w http.ResponseWriter) (T, bool) {
	found, ok := w.(T)
	if wrapper, wraps := w.(interface{ Unwrap() http.ResponseWriter }); wraps && !ok {
		return unwrapTo[T](wrapper.Unwrap())
	}
	return found, ok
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
		h.release(err)
	}
	if h.failure != nil {
		return 0, h.failure
	}
	return h.inner.Write(p)
}

// Flush does not wait, because the open local transaction may be its caller's.
func (h *heldResponse) Flush() {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	h.start(http.StatusOK)
	if !h.released && h.scope.SettleLocal(0) == nil {
		h.release(nil)
	}
	if h.released {
		h.flushInner()
	}
}

func (h *heldResponse) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	hijacker, ok := unwrapTo[http.Hijacker](h.inner)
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
	if notifier, ok := unwrapTo[http.CloseNotifier](h.inner); ok {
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

package treaty

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"treaty.invalid/treaty/internal/scope"
	"treaty.invalid/treaty/internal/writer"
)

// C services and Seata use the first name. The second survives proxies and
// servers that drop names with an underscore, such as nginx and gunicorn.
var xidHeaders = []string{"TX_XID", "TX-XID"}

const (
	conflictHeader = "TX-Conflict"     // on an error response, with the xid that met a lock conflict
	rowHeader      = "TX-Conflict-Row" // beside it, with the row for which the caller's Retry can queue
	queueHeader    = "TX-Queue"        // on a request, with the xid of a scope that queues
)

// conflictMarks returns the names and values of the headers that tell of a conflict.
func conflictMarks(xid, row string) [][2]string {
	if row == "" {
		return [][2]string{{conflictHeader, xid}}
	}
	return [][2]string{{conflictHeader, xid}, {rowHeader, row}}
}

// markConflict adds those headers if the request has met a conflict.
func markConflict(header http.Header, s *scope.Scope, status int) {
	if s.ReportsConflict(status >= 400) || (status == http.StatusLocked || status >= 500) && s.WasBusy.Load() {
		for _, mark := range conflictMarks(s.XID, s.Row()) {
			header.Set(mark[0], mark[1])
		}
	}
}

// Public binds each request to no global transaction, and ignores its xid
// headers. Wrap the whole server in it, and the routes that join their
// caller's transaction in [RequireXID].
//
// A request from a global transaction cannot write on
// such a route, except in [Outside]. It gets a 500 if it has tried, or has read there.
func Public(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		serveIn(&scope.Scope{Kind: scope.Request, Execution: executionOf(r)}, next, w, r, holdTime)
	})
}

// serveIn runs next in a request's new scope.
func serveIn(s *scope.Scope, next http.Handler, w http.ResponseWriter, r *http.Request, hold time.Duration) {
	if outer := scope.Of(r.Context()); outer.Serves(s.Execution) {
		outer.DelegateTo(s)
	}
	r = r.WithContext(scope.With(r.Context(), s))
	if s.XID != "" || s.Execution != nil {
		serveHeld(next, w, r, s, hold)
	} else {
		next.ServeHTTP(&writer.Watched{ResponseWriter: w, OnSuccess: func() { s.NoteAnswer(routeOf(r)) }}, r)
	}
}

// Middleware puts each request's context into the global transaction that its
// TX_XID or TX-XID header names, or into none. It answers 400 if the headers
// are malformed or disagree. Keep it off public routes: a caller that knows an
// xid can join it.
//
// With an xid, it holds a status below 400 until the handler has returned and
// the request's writes are committed, and answers 500 if they are not. A
// response that the handler flushes is streamed as soon as no write is uncommitted.
// An error response after a lock conflict is marked for the caller's [Client.Retry].
//
// If the caller asks for a receipt, it also holds an error response, and reports the request's
// work to the coordinator that TREATY_COORDINATOR_URL names. See [WithholdReceipt].
func Middleware(next http.Handler) http.Handler { return MiddlewareWith(next, MiddlewareOptions{}) }

// MiddlewareOptions configures [MiddlewareWith].
type MiddlewareOptions struct {
	// Required answers 400 to a request without an xid.
	Required bool
	// Hold limits a response's wait for uncommitted writes. The default is 10 seconds.
	Hold time.Duration
}

// MiddlewareWith is [Middleware] with options. Like Middleware, it panics if TREATY_NO_RECEIPTS is invalid.
func MiddlewareWith(next http.Handler, options MiddlewareOptions) http.Handler {
	if options.Hold == 0 {
		options.Hold = holdTime
	}
	if _, err := scope.SelectTargets(nil); err != nil {
		panic(err)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		xid := ""
		for _, name := range xidHeaders {
			for _, list := range r.Header.Values(name) {
				for value := range strings.SplitSeq(list, ",") {
					value = strings.Trim(value, " \t")
					if checkXID(value) != nil || xid != "" && value != xid {
						http.Error(w, "the TX_XID and TX-XID headers must name one xid, as host:port:number", http.StatusBadRequest)
						return
					}
					xid = value
				}
			}
		}
		switch s, execution := scope.Of(r.Context()), executionOf(r); {
		case xid == "" && options.Required:
			http.Error(w, "this route needs a global transaction, but the request has no TX_XID or TX-XID header", http.StatusBadRequest)
		case xid != "" && xid == s.XID && s.Kind != scope.Explicit && (execution == nil || s.Serves(execution)):
			next.ServeHTTP(w, r) // an outer middleware or block waits for the work
		default:
			s = &scope.Scope{XID: xid, Kind: scope.Request, Execution: execution}
			s.Queues.Store(xid != "" && r.Header.Get(queueHeader) == xid)
			serveIn(s, next, w, r, options.Hold)
		}
	})
}

// RequireXID is like [Middleware], but answers 400 to a request without an xid.
// Use it on each route that runs only inside a global transaction, so that a
// header that was lost on the way cannot let a write escape the rollback.
func RequireXID(next http.Handler) http.Handler {
	return MiddlewareWith(next, MiddlewareOptions{Required: true})
}

// Transport is an [http.RoundTripper] that passes on the xid of each request's context.
// A block waits for the whole response to such a request, unless it is a GET, HEAD or OPTIONS.
//
// A request with any other method fails if its success comes without a
// receipt, and is refused if its context is neither in a global transaction nor outside.
// The response to a thrown decline is returned, and the transaction rolls back.
// A participant's request cannot write, except in [Outside].
type Transport struct {
	// Origins lists the services that receive the xid, such as
	// "http://stock:8080". It is required. Requests to other origins, also
	// after a redirect, are sent without the xid. In a global transaction, one
	// that may write is refused and fails the transaction, except in [Outside].
	Origins []string
	// Base sends the requests. The default is [http.DefaultTransport].
	Base http.RoundTripper
}

// RoundTrip implements [http.RoundTripper].
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	sent, call, err := t.prepare(r)
	if err != nil {
		if r.Body != nil {
			r.Body.Close()
		}
		return nil, err
	} else if call == nil {
		return t.base().RoundTrip(r)
	}
	s := scope.Of(r.Context())
	var work *scope.Work
	if mayWrite(r.Method) && s.XID != "" {
		// Start fails after the block has ended. The callee can then register no write.
		work, _ = s.Start("a call to a service is still in flight")
	}
	response, err := t.base().RoundTrip(sent)
	if err != nil || response == nil {
		work.Finish(err)
		return response, err
	}
	status := response.StatusCode
	marks := scope.Response{
		Receipts:  response.Header.Values(receiptHeader),
		Marks:     response.Header.Values,
		Conflict:  response.Header.Get(conflictHeader) == s.XID,
		Row:       response.Header.Get(rowHeader),
		Succeeded: status >= 200 && status < 400 && !isResent(r, response),
	}
	keys, err := call.Check(marks)
	if err == nil && (len(keys) > 0 || work != nil && s.Kind != scope.Explicit) {
		err = watchBody(s, response, mayWrite(r.Method), func() error { return call.Hold(keys) })
	}
	if err != nil {
		if work.Finish(err); response.Body != nil {
			response.Body.Close()
		}
		return nil, err
	}
	if status >= 400 {
		err = fmt.Errorf("a call to a service got status %d", status)
	}
	work.Finish(err)
	return response, nil
}

// prepare returns the request to send, and its call. That is nil if the scope has no interest in the response.
func (t *Transport) prepare(r *http.Request) (*http.Request, *scope.Call, error) {
	listed, err := t.lists(r.URL)
	if err == nil && !listed && mayWrite(r.Method) && r.Context().Value(tryKey{}) == nil {
		err = scope.Of(r.Context()).RefuseUnlistedCall(r.Method + " " + scope.TargetOf(r.URL))
	}
	if err != nil || !listed && !followsCall(r) {
		return nil, nil, err
	}
	s, call := scope.Of(r.Context()), scope.ExemptCall(r.Context())
	if s.XID != "" {
		err = checkXID(s.XID)
	}
	if target := scope.TargetOf(r.URL); err == nil && r.Context().Value(tryKey{}) == nil {
		call, err = scope.StartCall(r.Context(), r.Method+" "+target, target, mayWrite(r.Method))
	}
	if err != nil || s.XID == "" && s.Execution == nil && !call.ReadOnly {
		return nil, nil, err
	} else if !listed {
		return r, call, nil // it gets no token, so its success cannot pass for the callee's
	}
	r = r.Clone(r.Context())
	if r.Header.Del(callHeader); call.Token != "" {
		r.Header.Set(callHeader, call.Token)
	}
	if r.Header.Del(scope.ReadOnlyMark); call.ReadOnly {
		r.Header.Set(scope.ReadOnlyMark, call.Token)
	}
	if s.XID != "" {
		for _, name := range xidHeaders {
			r.Header.Set(name, s.XID)
		}
		if s.Queues.Load() {
			r.Header.Set(queueHeader, s.XID)
		}
	}
	return r, call, nil
}

// CloseIdleConnections lets [http.Client.CloseIdleConnections] reach Base.
func (t *Transport) CloseIdleConnections() {
	(&http.Client{Transport: t.base()}).CloseIdleConnections()
}

func (t *Transport) base() http.RoundTripper {
	if t.Base == nil {
		return http.DefaultTransport
	}
	return t.Base
}

func (t *Transport) lists(target *url.URL) (listed bool, err error) {
	if len(t.Origins) == 0 {
		return false, errors.New("treaty: Transport.Origins is empty; list the services that receive the xid")
	}
	for i, text := range t.Origins {
		origin, ok := parseOrigin(text)
		if !ok {
			return false, fmt.Errorf("treaty: Transport.Origins[%d] is not of the form http[s]://host[:port]", i)
		}
		listed = listed || origin == scope.OriginOf(target)
	}
	return listed, nil
}

// parseOrigin normalizes a URL that has only a scheme, a host and a port.
func parseOrigin(text string) (origin string, ok bool) {
	u, err := url.Parse(strings.TrimSpace(text))
	if err != nil || !scope.IsHTTP(u) || u.User != nil || u.RequestURI() != "/" {
		return "", false
	}
	return scope.OriginOf(u), true
}

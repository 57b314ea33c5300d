package treaty

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"treaty.invalid/treaty/internal/scope"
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
func markConflict(header http.Header, s *scope.Scope) {
	if s.Conflicted.Load() {
		for _, mark := range conflictMarks(s.XID, s.Row()) {
			header.Set(mark[0], mark[1])
		}
	}
}

// Public binds each request to no global transaction, and ignores its xid
// headers. Wrap the whole server in it, and the routes that join their
// caller's transaction in [RequireXID].
func Public(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(scope.With(r.Context(), &scope.Scope{Kind: scope.Request})))
	})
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
func Middleware(next http.Handler) http.Handler { return MiddlewareWith(next, MiddlewareOptions{}) }

// MiddlewareOptions configures [MiddlewareWith].
type MiddlewareOptions struct {
	// Required answers 400 to a request without an xid.
	Required bool
	// Hold limits a response's wait for uncommitted writes. The default is 10 seconds.
	Hold time.Duration
	// Compat is [Config.Compat] for the request's calls and writes.
	Compat string
}

// MiddlewareWith is [Middleware] with options. Like Middleware, it panics if Compat or TREATY_COMPAT is invalid.
func MiddlewareWith(next http.Handler, options MiddlewareOptions) http.Handler {
	if options.Hold == 0 {
		options.Hold = holdTime
	}
	compat, err := scope.SelectCompat(options.Compat)
	if err != nil {
		panic(err)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		xid := ""
		for _, name := range xidHeaders {
			for _, list := range r.Header.Values(name) {
				for _, value := range strings.Split(list, ",") {
					value = strings.Trim(value, " \t")
					if checkXID(value) != nil || xid != "" && value != xid {
						http.Error(w, "the TX_XID and TX-XID headers must name one xid, as host:port:number", http.StatusBadRequest)
						return
					}
					xid = value
				}
			}
		}
		switch s := scope.Of(r.Context()); {
		case xid == "" && options.Required:
			http.Error(w, "this route needs a global transaction, but the request has no TX_XID or TX-XID header", http.StatusBadRequest)
		case xid == "":
			Public(next).ServeHTTP(w, r)
		case xid == s.XID && s.Kind != scope.Explicit: // an outer middleware or block waits for the work
			next.ServeHTTP(w, r)
		default:
			s = &scope.Scope{XID: xid, Kind: scope.Request, Compat: compat}
			s.Queues.Store(r.Header.Get(queueHeader) == xid)
			serveHeld(next, w, r.WithContext(scope.With(r.Context(), s)), s, options.Hold)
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
type Transport struct {
	// Origins lists the services that receive the xid, such as
	// "http://stock:8080". It is required. Requests to other origins, also
	// after a redirect, are sent without the xid.
	Origins []string
	// Base sends the requests. The default is [http.DefaultTransport].
	Base http.RoundTripper
}

// RoundTrip implements [http.RoundTripper].
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	xid := XID(r.Context())
	listed, err := t.lists(r.URL)
	if err == nil && listed && xid != "" {
		err = checkXID(xid)
		r = r.Clone(r.Context())
		for _, name := range xidHeaders {
			r.Header.Set(name, xid)
		}
		if scope.Of(r.Context()).Queues.Load() {
			r.Header.Set(queueHeader, xid)
		}
	}
	if err != nil {
		if r.Body != nil {
			r.Body.Close()
		}
		return nil, err
	}
	if !listed || xid == "" {
		return t.base().RoundTrip(r)
	}
	s := scope.Of(r.Context())
	var work *scope.Work
	if s.Compat != scope.Compat03 && r.Method != "" && r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodOptions {
		// Start fails after the block has ended. The callee can then register no write.
		work, _ = s.Start("a call to a service is still in flight")
	}
	response, err := t.base().RoundTrip(r)
	failure := err
	if response != nil && response.StatusCode >= 400 {
		failure = fmt.Errorf("a call to a service got status %d", response.StatusCode)
		if response.Header.Get(conflictHeader) == xid {
			s.NoteRow(response.Header.Get(rowHeader))
			s.Conflicted.Store(true)
		}
	}
	if work != nil && failure == nil && response != nil && s.Kind != scope.Explicit {
		watchBody(s, response)
	}
	work.Finish(failure)
	return response, err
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
		listed = listed || origin == originOf(target)
	}
	return listed, nil
}

// parseOrigin normalizes a URL that has only a scheme, a host and a port.
func parseOrigin(text string) (origin string, ok bool) {
	u, err := url.Parse(strings.TrimSpace(text))
	if err != nil || !isHTTP(u) || u.User != nil || u.RequestURI() != "/" {
		return "", false
	}
	return originOf(u), true
}

func isHTTP(u *url.URL) bool {
	return (u.Scheme == "http" || u.Scheme == "https") && u.Hostname() != ""
}

func originOf(u *url.URL) string {
	port := u.Port()
	if port == "" && u.Scheme == "https" {
		port = "443"
	} else if port == "" {
		port = "80"
	}
	return u.Scheme + "://" + net.JoinHostPort(strings.ToLower(u.Hostname()), port)
}

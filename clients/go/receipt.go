package treaty

import (
	"context"
	"net/http"
	"runtime"

	"treaty.invalid/treaty/internal/scope"
)

const (
	callHeader         = "TX-Call"    // on a request, with the token that asks for a receipt
	receiptHeader      = "TX-Receipt" // on its response, with that token and the keys
	participantReceipt = "participant"
)

// WithholdReceipt keeps the response to the request of ctx from counting as a finished call, whatever
// its status. Call it where code inside [Public] or [RequireXID] answers with a success in a handler's
// place, as a login check or a catch-all for errors and missing routes may. The caller
// then rolls back. It does nothing for any other request.
func WithholdReceipt(ctx context.Context) { scope.Of(ctx).Withhold() }

func mayWrite(method string) bool {
	return method != "" && method != http.MethodGet && method != http.MethodHead && method != http.MethodOptions
}

func routeOf(r *http.Request) string { return r.Method + " " + r.URL.EscapedPath() }

// executionOf returns nil unless the request asks for a receipt.
func executionOf(r *http.Request) *scope.Execution {
	if r.Header.Values(callHeader) == nil {
		return nil
	}
	return scope.NewExecution(r.Header.Values, routeOf(r), mayWrite(r.Method))
}

// setMark replaces the marks in a response's header with the scope's own, and returns its name or "".
func setMark(header http.Header, s *scope.Scope) string {
	if s.Execution == nil {
		return ""
	}
	name := s.Mark(header.Values)
	header.Del(scope.ThrownMark)
	header.Del(scope.RefusedMark)
	if name != "" {
		header.Set(name, s.Execution.Token)
	}
	return name
}

// isRecovering reports whether a panic has run the caller, in a deferred function. That is where
// every router's recovery middleware responds, and nothing else tells outer code of the panic.
func isRecovering() bool {
	var callers [64]uintptr
	for _, pc := range callers[:runtime.Callers(2, callers[:])] {
		if runtime.FuncForPC(pc-1).Name() == "runtime.gopanic" {
			return true
		}
	}
	return false
}

// isResent reports whether an [http.Client] sends the same request to the response's Location.
func isResent(r *http.Request, response *http.Response) bool {
	keepsMethod := response.StatusCode == http.StatusTemporaryRedirect || response.StatusCode == http.StatusPermanentRedirect
	first := r
	for first.Response != nil && first.Response.Request != nil {
		first = first.Response.Request
	}
	return keepsMethod && response.Header.Get("Location") != "" && (first.GetBody != nil || first.Body == nil || first.Body == http.NoBody)
}

// followsCall reports whether redirects have kept the method of a call that asked for a receipt.
func followsCall(r *http.Request) bool {
	for mayWrite(r.Method) && r.Response != nil && r.Response.Request != nil {
		if r = r.Response.Request; r.Header.Get(callHeader) != "" {
			return true
		}
	}
	return false
}

// tryKey marks the context of a try, which asks for no receipt even if a [Transport] sends it.
type tryKey struct{}

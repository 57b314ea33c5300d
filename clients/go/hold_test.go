package treaty

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"treaty.invalid/treaty/internal/scope"
)

// The oracle is the same server without the middleware.
func TestOuterCodeRespondsAsItDoesWithoutTheMiddleware(t *testing.T) {
	acts := map[string]func(http.ResponseWriter){
		"nothing": func(http.ResponseWriter) {},
		"body":    func(w http.ResponseWriter) { _, _ = io.WriteString(w, "text") },
		"201":     func(w http.ResponseWriter) { w.WriteHeader(http.StatusCreated) },
		"504":     func(w http.ResponseWriter) { http.Error(w, "late", http.StatusGatewayTimeout) },
	}
	for first, handler := range acts {
		for second, outer := range acts {
			for _, keepsWriter := range []bool{false, true} { // Echo keeps the handler's
				serve := func(middleware func(http.Handler) http.Handler) string {
					recorder, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", nil)
					r.Header.Set("TX-XID", "tc:1:1")
					var last http.ResponseWriter = recorder
					middleware(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
						w.Header().Set("Etag", "kept")
						if handler(w); keepsWriter {
							last = w
						}
					})).ServeHTTP(recorder, r)
					outer(last)
					return fmt.Sprintln(recorder.Code, recorder.Result().Header.Get("Etag"), recorder.Body)
				}
				if got, want := serve(RequireXID), serve(func(h http.Handler) http.Handler { return h }); got != want {
					t.Errorf("%s, then %s (%v): got %q, want %q", first, second, keepsWriter, got, want)
				}
			}
		}
	}
}

func TestAnEmptyResponseFailsWithOpenWork(t *testing.T) {
	w, s := httptest.NewRecorder(), &scope.Scope{XID: "tc:1:1", Kind: scope.Request}
	serveHeld(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { _, _ = s.Start("a write is open") }), w, nil, s, 0)
	if w.Code != http.StatusInternalServerError {
		t.Errorf("got status %d", w.Code)
	}
}

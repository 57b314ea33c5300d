package treaty

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"treaty.invalid/treaty/internal/scope"
)

var responseActs = map[string]func(http.ResponseWriter){
	"nothing": func(http.ResponseWriter) {},
	"body":    func(w http.ResponseWriter) { _, _ = io.WriteString(w, "text") },
	"flush":   func(w http.ResponseWriter) { w.(http.Flusher).Flush() },
	"201":     func(w http.ResponseWriter) { w.WriteHeader(http.StatusCreated) },
	"504":     func(w http.ResponseWriter) { http.Error(w, "late", http.StatusGatewayTimeout) },
}

// responseShape is two acts of a handler, and one of the code around the middleware.
type responseShape struct {
	first, second, outer string
	keepsWriter          bool // the outer code writes to the handler's writer, as Echo does
}

func responseShapes() (all []responseShape) {
	for first := range responseActs {
		for second := range responseActs {
			for outer := range responseActs {
				all = append(all, responseShape{first, second, outer, false}, responseShape{first, second, outer, true})
			}
		}
	}
	return all
}

func (s responseShape) serve(middleware func(http.Handler) http.Handler) (status int, response string) {
	recorder, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", nil)
	r.Header.Set("TX-XID", "tc:1:1")
	r.Header.Set("Idempotency-Key", "a")
	var last http.ResponseWriter = recorder
	middleware(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Etag", "kept")
		responseActs[s.first](w)
		if responseActs[s.second](w); s.keepsWriter {
			last = w
		}
	})).ServeHTTP(recorder, r)
	responseActs[s.outer](last)
	return recorder.Code, fmt.Sprintln(recorder.Code, recorder.Result().Header.Get("Etag"), recorder.Body)
}

// noMiddleware is the oracle.
func noMiddleware(h http.Handler) http.Handler { return h }

func TestAnyResponseIsAsWithoutTheMiddleware(t *testing.T) {
	for _, shape := range responseShapes() {
		_, want := shape.serve(noMiddleware)
		if _, got := shape.serve(RequireXID); got != want {
			t.Errorf("%+v: got %q, want %q", shape, got, want)
		}
	}
}

func TestOnceSendsAnyStatusAndStoresAnyFailure(t *testing.T) {
	for _, shape := range responseShapes() {
		var stored string
		once := Once{exec: func(_ context.Context, _ string, args ...any) (int64, error) {
			stored = args[0].(string)
			return 1, nil
		}}
		want, _ := shape.serve(noMiddleware)
		got, _ := shape.serve(func(h http.Handler) http.Handler { return RequireXID(once.Handler(h)) })
		if got != want || shape.keepsWriter && strings.Contains(stored, `"status":504`) != (want == 504) {
			t.Errorf("%+v: got %d, stored %s, want %d", shape, got, stored, want)
		}
	}
}

func TestNoResponseSucceedsWithOpenWork(t *testing.T) {
	defer log.SetOutput(log.Writer())
	log.SetOutput(io.Discard)
	for _, shape := range responseShapes() {
		s := &scope.Scope{XID: "tc:1:1", Kind: scope.Request}
		_, _ = s.Start("a write is open")
		status, response := shape.serve(func(h http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { serveHeld(h, w, r, s, 0) })
		})
		plain, _ := shape.serve(noMiddleware)
		if status != http.StatusInternalServerError && (plain < 500 || status != plain) {
			t.Errorf("%+v: got %q", shape, response)
		}
	}
}

package treaty

import (
	"io"
	"log"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestAnyLateStepIsLoggedIfTheRunSucceededWithoutIt(t *testing.T) {
	steps := map[string]func(*Flow[int]) error{
		"step":  func(f *Flow[int]) error { _, err := Do[int, int](f, "late", nil, nil); return err },
		"pivot": func(f *Flow[int]) error { _, err := PointOfNoReturn[int, int](f, "late", nil); return err },
		"sleep": func(f *Flow[int]) error { return f.Sleep("late", 0) },
		"wait":  func(f *Flow[int]) error { return f.Wait("late", 0, nil) },
	}
	for kind, step := range steps {
		for _, journal := range []string{"", `{"kind": "sleep", "name": "first"}`} {
			for _, ending := range []error{nil, Refuse("No", ""), io.EOF} {
				var logged strings.Builder
				var late *Flow[int]
				saga := SagaFunc[int, any]{Name: "s", Run: func(f *Flow[int], _ any) (any, error) {
					late, _ = f, f.Sleep("first", 0)
					return nil, ending
				}}
				body := strings.NewReader(`{"saga": "s", "input": {}, "journal": [` + journal + `]}`)
				w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/?trans_type=saga&gid=a&branch_id=1&op=action", body)
				saga.Handler(&Barrier[int]{ErrorLog: log.New(&logged, "", 0)}).ServeHTTP(w, r)
				err, succeeded := step(late), journal != "" && ending == nil
				if err != ErrPaused || strings.Contains(logged.String(), `treaty: saga a: step "late" never runs`) != succeeded {
					t.Errorf("%s after the response %s: error %v, log %q", kind, w.Body, err, logged.String())
				}
			}
		}
	}
}

package treaty

import (
	"errors"
	"io"
	"log"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

func TestReplayedRefusalMatchesItsSentinel(t *testing.T) {
	var flow Flow[any]
	flow.request.Journal = []journalEntry{{Kind: "step", Name: "charge", Error: "Declined", Message: "no funds"}}
	_, err := Do[any, int](&flow, "charge", nil, nil)
	for sentinel, want := range map[error]bool{
		Refuse("Declined", "no funds"): true,
		Refuse("Declined", ""):         true,
		Refuse("Declined", "stolen"):   false,
		Refuse("SoldOut", "no funds"):  false,
		ErrPaused:                      false,
	} {
		if errors.Is(err, sentinel) != want {
			t.Errorf("errors.Is(%v, %v) should be %v", err, sentinel, want)
		}
	}
}

func TestAResultThatJSONDropsIsRejected(t *testing.T) {
	type hidden struct{ id int }
	type sparse struct {
		ID    int `json:",omitempty"`
		cache int
	}
	for result, want := range map[any]string{
		hidden{7}:      "",
		&hidden{7}:     "",
		nil:            `{"result":null}`,
		(*hidden)(nil): `{"result":null}`,
		struct{}{}:     `{"result":{}}`,
		sparse{0, 1}:   `{"result":{}}`,
		sparse{7, 1}:   `{"result":{"ID":7}}`,
	} {
		if got, err := encodeOutcome(result, new(any)); string(got) != want || (err != nil) != (want == "") {
			t.Errorf("%#v: got %s, %v", result, got, err)
		}
	}
}

func TestARoundedIntegerStopsTheReplay(t *testing.T) {
	for _, c := range []struct {
		stored string
		out    any
		want   error
	}{
		{`9007199254740993`, new(any), ErrPaused},
		{`{"id":[1,-9007199254740993]}`, new(map[string]any), ErrPaused},
		{`{"id":9007199254740993}`, new(struct{ ID any }), ErrPaused},
		{`{"id":9007199254740993}`, new(struct{ ID int64 }), nil},
		{`{"id":9007199254740993}`, new(struct{ Other any }), nil},
		{`[9007199254740992,"9007199254740993",0.10000000000000001,1e20]`, new(any), nil},
	} {
		if err := new(Flow[any]).decode("a", []byte(c.stored), c.out); err != c.want {
			t.Errorf("%s into %T: got %v", c.stored, c.out, err)
		}
	}
}

// resume asks the function for its next step, and returns the response and the log.
func resume(journal string, run func(*Flow[int], any) (any, error)) (response, logged string) {
	var output strings.Builder
	body := strings.NewReader(`{"saga": "s", "input": {}, "journal": [` + journal + `]}`)
	w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/?trans_type=saga&gid=a&branch_id=1&op=action", body)
	SagaFunc[int, any]{Name: "s", Run: run}.Handler(&Barrier[int]{ErrorLog: log.New(&output, "", 0)}).ServeHTTP(w, r)
	return w.Body.String(), output.String()
}

func TestALoopThatIgnoresErrPausedEnds(t *testing.T) {
	spin := func(f *Flow[int], _ any) (any, error) {
		for f.Wait("paid", 0, nil) != nil {
			_, _ = Do[int, int](f, "remind", nil, nil)
		}
		return nil, nil
	}
	inGoroutine := func(f *Flow[int], _ any) (any, error) {
		var done sync.WaitGroup
		done.Go(func() {
			_, _ = spin(f, nil)
		})
		done.Wait()
		return nil, nil
	}
	for _, run := range []func(*Flow[int], any) (any, error){spin, inGoroutine} {
		response, logged := resume(`{"kind": "wait", "name": "paid", "error": "timeout"}`, run)
		if !strings.Contains(response, `"name":"remind"`) || !strings.Contains(logged, "ignores ErrPaused") {
			t.Errorf("response %s, log %q", response, logged)
		}
	}
}

func TestAPanicOfTheFunctionIsReportedWithoutItsText(t *testing.T) {
	response, logged := resume("", func(*Flow[int], any) (any, error) { panic("secret") })
	if !strings.Contains(response, "panicked with string") || strings.Contains(response, "secret") || !strings.Contains(logged, "secret") {
		t.Errorf("response %s, log %q", response, logged)
	}
}

func TestARepeatedNameIsLoggedOnceAndGoesOn(t *testing.T) {
	const entry = `{"kind": "step", "name": "item", "result": 0}`
	for n, journal := range []string{"", entry, entry + "," + entry} {
		response, logged := resume(journal, func(f *Flow[int], _ any) (any, error) {
			for {
				if _, err := Do[int, int](f, "item", nil, nil); err != nil {
					return nil, err
				}
			}
		})
		if !strings.Contains(response, `"name":"item"`) || strings.Contains(logged, `"item" repeats`) != (n == 1) {
			t.Errorf("after %d steps: response %s, log %q", n, response, logged)
		}
	}
}

func TestAnArgumentThatJSONDropsIsRejected(t *testing.T) {
	type item struct{ id int }
	response, _ := resume("", func(f *Flow[int], _ any) (any, error) {
		return DoWith[int, int](f, "reserve", StepOptions{Argument: item{7}}, nil, nil)
	})
	if !strings.Contains(response, "drops every field") {
		t.Error(response)
	}
}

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

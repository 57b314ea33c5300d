package treaty

import (
	"log"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

// resume asks the function for its next step, and returns the response and the log.
func resume(journal string, run func(*Flow[int], any) (any, error)) (response, logged string) {
	var output strings.Builder
	body := strings.NewReader(`{"saga": "s", "protocol": 2, "input": {}, "journal": [` + journal + `]}`)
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
		done.Add(1)
		go func() {
			defer done.Done()
			_, _ = spin(f, nil)
		}()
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

func TestAPanicOfTheFunctionReachesTheServer(t *testing.T) {
	defer func() {
		if value := recover(); value != "broken" {
			t.Errorf("recovered %v", value)
		}
	}()
	resume("", func(*Flow[int], any) (any, error) { panic("broken") })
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

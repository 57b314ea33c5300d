package treaty

import (
	"log"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestStepAfterReturnIsLogged(t *testing.T) {
	var logged strings.Builder
	var late *Flow[int]
	saga := SagaFunc[int, any]{Name: "late", Run: func(f *Flow[int], _ any) (any, error) {
		late = f
		return nil, nil
	}}
	body := strings.NewReader(`{"saga": "late", "input": {}, "journal": []}`)
	request := httptest.NewRequest("POST", "/?trans_type=saga&gid=a&branch_id=1&op=action", body)
	saga.Handler(&Barrier[int]{ErrorLog: log.New(&logged, "", 0)}).ServeHTTP(httptest.NewRecorder(), request)
	if err := late.Sleep("cool-off", 0); err != ErrPaused || !strings.HasPrefix(logged.String(), `treaty: saga a: step "cool-off" never runs`) {
		t.Fatalf("error %v, log %q", err, logged.String())
	}
}

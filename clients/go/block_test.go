package treaty_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"treaty.invalid/treaty"
)

func TestABlockDoesNotCommitWhileATryIsInFlight(t *testing.T) {
	t.Parallel()
	arrived, release, tried := make(chan struct{}), make(chan struct{}), make(chan error)
	participant := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		close(arrived)
		<-release
	}))
	defer participant.Close()
	client, routes := mock(t, nil)
	var late context.Context
	err := client.Transaction(background, "t", func(ctx context.Context) error {
		late = ctx
		go func() { tried <- client.TCC(ctx, treaty.TCC{URL: participant.URL}, nil) }()
		<-arrived
		return nil
	})
	close(release)
	<-tried
	if err := client.TCC(late, treaty.TCC{URL: participant.URL}, nil); !errors.Is(err, treaty.ErrEnded) {
		t.Error(err)
	}
	if !errors.Is(err, treaty.ErrRolledBack) || !strings.Contains(err.Error(), "a try is still in flight") || routes() != "transactions branches rollback" {
		t.Errorf("%v after %s", err, routes())
	}
}

func TestCallbacksAndRetriesFollowTheOutcome(t *testing.T) {
	const (
		hung       = `{"xid": "tc:1:5", "status": "RollbackFailed", "hung": true}`
		rolledBack = `{"code": "wrong_state", "transaction_status": "TimeoutRollbacked"}`
	)
	conflict := fmt.Errorf("paying: %w", treaty.ErrConflict)
	for _, c := range []struct {
		body, expected error
		callbacks      string
		route          string
		status         int
		answer         string
	}{
		{callbacks: "commit;"},
		{body: io.EOF, expected: io.EOF, callbacks: "rollback;"},
		{body: conflict, expected: conflict, callbacks: "rollback;rollback;rollback;"},
		{conflict, treaty.ErrRollbackHung, "rollback;", "rollback", 200, hung},
		{nil, treaty.ErrRolledBack, "rollback;", "commit", 409, rolledBack},
		{nil, treaty.ErrCommitUnknown, "", "commit", 504, ""},
	} {
		c, ran := c, ""
		client, _ := mock(t, func(route string, w http.ResponseWriter, _ *http.Request) bool {
			if route == c.route {
				w.WriteHeader(c.status)
				io.WriteString(w, c.answer)
			}
			return route == c.route
		})
		note := func(text string) func(context.Context) error {
			return func(ctx context.Context) error { ran += text + treaty.XID(ctx); return io.ErrClosedPipe }
		}
		err := client.RetryWith(background, "t", treaty.RetryOptions{Attempts: 3}, func(ctx context.Context) error {
			return client.Retry(ctx, "nested", func(ctx context.Context) error {
				treaty.AfterCommit(ctx, func(context.Context) error { panic("no mail") })
				treaty.AfterCommit(ctx, note("commit;"))
				treaty.AfterRollback(ctx, note("rollback;"))
				return c.body
			})
		})
		if !errors.Is(err, c.expected) || c.body != nil && !errors.Is(err, c.body) || ran != c.callbacks {
			t.Errorf("got %v and %q, expected %v and %q", err, ran, c.expected, c.callbacks)
		}
	}
	if treaty.AfterCommit(treaty.WithXID(background, "tc:1:5"), nil) == nil {
		t.Error("a context that only joined took a callback")
	}
}

package treaty_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"path"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"treaty.invalid/treaty"
)

// The cases that all languages share are in tests/clients. These need Go's own
// ways of leaving a function, or a coordinator that misbehaves.

var background = treaty.Outside(context.Background())

// mock returns a client of a coordinator that accepts every request that fault
// does not answer, and a function that lists the routes so far.
func mock(t *testing.T, fault func(route string, w http.ResponseWriter, r *http.Request) bool) (*treaty.Client, func() string) {
	var mutex sync.Mutex
	var routes []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		mutex.Lock()
		routes = append(routes, path.Base(r.URL.Path))
		mutex.Unlock()
		if fault == nil || !fault(path.Base(r.URL.Path), w, r) {
			io.WriteString(w, `{"xid": "tc:1:5", "status": "Begin", "branch": "6"}`)
		}
	}))
	t.Cleanup(server.Close)
	client, err := treaty.New(treaty.Config{CoordinatorURL: server.URL, Token: "tty_test",
		RetryTime: time.Millisecond, ErrorLog: log.New(io.Discard, "", 0)})
	if err != nil {
		t.Fatal(err)
	}
	return client, func() string {
		mutex.Lock()
		defer mutex.Unlock()
		return strings.Join(routes, " ")
	}
}

func TestABlockRollsBackOnPanicAndGoexit(t *testing.T) {
	for expected, leave := range map[any]func(){"boom": func() { panic("boom") }, nil: runtime.Goexit} {
		client, routes := mock(t, nil)
		recovered := make(chan any)
		go func() {
			defer func() { recovered <- recover() }()
			client.Transaction(background, "t", func(context.Context) error { leave(); return nil })
		}()
		if got := <-recovered; got != expected || routes() != "transactions rollback" {
			t.Errorf("recovered %v after %s", got, routes())
		}
	}
}

func TestABlockRollsBackWhenItsContextIsCancelled(t *testing.T) {
	client, routes := mock(t, nil)
	ctx, cancel := context.WithCancel(background)
	defer cancel()
	err := client.Transaction(ctx, "t", func(context.Context) error { cancel(); return nil })
	if err != context.Canceled || routes() != "transactions rollback" {
		t.Errorf("%v after %s", err, routes())
	}
}

func TestACancelledCommitIsUnknown(t *testing.T) {
	ctx, cancel := context.WithCancel(background)
	defer cancel()
	client, routes := mock(t, func(route string, _ http.ResponseWriter, r *http.Request) bool {
		if route == "commit" {
			cancel()
			<-r.Context().Done()
		}
		return false
	})
	err := client.Transaction(ctx, "t", func(context.Context) error { return nil })
	if !errors.Is(err, treaty.ErrCommitUnknown) || !errors.Is(err, context.Canceled) || routes() != "transactions commit" {
		t.Errorf("%v after %s", err, routes())
	}
}

func TestAnotherServers200IsNoCommit(t *testing.T) {
	client, _ := mock(t, func(_ string, w http.ResponseWriter, _ *http.Request) bool {
		io.WriteString(w, `{"ok": true}`)
		return true
	})
	if err := client.Commit(background, "tc:1:5", 0); !errors.Is(err, treaty.ErrCommitUnknown) {
		t.Error(err)
	}
}

func TestAnIgnoredFailureCannotCommitEvenIfTheRollbackIsLost(t *testing.T) {
	client, routes := mock(t, func(route string, w http.ResponseWriter, _ *http.Request) bool {
		if route != "transactions" {
			w.WriteHeader(http.StatusGatewayTimeout)
		}
		return route != "transactions"
	})
	err := client.Transaction(background, "t", func(ctx context.Context) error {
		err := client.Send(ctx, treaty.Delivery{Topic: "orders"})
		if !errors.Is(err, treaty.ErrUnknown) || errors.Is(err, treaty.ErrCommitUnknown) {
			t.Error(err)
		}
		return nil
	})
	if !errors.Is(err, treaty.ErrRolledBack) || strings.Contains(routes(), "commit") {
		t.Errorf("%v after %s", err, routes())
	}
}

func TestATransactionWhoseBranchFailedIsRolledBack(t *testing.T) {
	client, routes := mock(t, func(route string, w http.ResponseWriter, _ *http.Request) bool {
		if route == "commit" {
			w.WriteHeader(http.StatusConflict)
		}
		io.WriteString(w, `{"xid": "tc:1:5", "status": "Begin", "kind": "plain", "code": "wrong_state", "transaction_status": "Begin"}`)
		return true
	})
	if err := client.Commit(background, "tc:1:5", 0); !errors.Is(err, treaty.ErrRolledBack) || routes() != "commit tc:1:5 rollback" {
		t.Errorf("%v after %s", err, routes())
	}
}

func TestTheEnvironmentsXIDAppliesOnlyToAContextWithoutOne(t *testing.T) {
	t.Setenv("TREATY_XID", "script:1:9")
	if a, b := treaty.XID(context.Background()), treaty.XID(background); a != "script:1:9" || b != "" {
		t.Errorf("got %q and %q", a, b)
	}
}

func TestABadServerIsRejectedWithoutShowingItsPassword(t *testing.T) {
	for _, server := range []string{"http://user:hush@tc", "tc:7091", "http://tc/hush", "http://tc,"} {
		if _, err := treaty.New(treaty.Config{CoordinatorURL: server}); err == nil || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: %v", server, err)
		}
	}
}

func TestABlockDoesNotCommitWhileATryIsInFlight(t *testing.T) {
	t.Parallel()
	arrived, release, tried := make(chan struct{}), make(chan struct{}), make(chan error)
	participant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("TX-Receipt", "participant")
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

// With "receipt":true, a message that an earlier release has published would get a conflict when it is repeated.
func TestAPublishMarksItsOwnKeyAndNamesOnlyADeclaredReceipt(t *testing.T) {
	requests := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- r.Header.Get("Idempotency-Key") + " " + string(body)
		io.WriteString(w, `{"xid": "tc:1:5", "status": "Committing"}`)
	}))
	defer server.Close()
	client, err := treaty.New(treaty.Config{CoordinatorURL: server.URL, Token: "tty_test"})
	if err != nil {
		t.Fatal(err)
	}
	for declared, member := range map[bool]string{false: `"receipt"`, true: `"receipt":false`} {
		deliveries := []treaty.Delivery{{To: "http://partner/hook", NoReceipt: declared}}
		if _, err := client.Publish(background, treaty.Message{Name: "m", Deliveries: deliveries}); err != nil {
			t.Fatal(err)
		}
		if sent := <-requests; !strings.HasPrefix(sent, "tx-resend.") || strings.Contains(sent, member) != declared {
			t.Errorf("with NoReceipt %v, it sent %s", declared, sent)
		}
	}
}

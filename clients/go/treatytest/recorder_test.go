package treatytest_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatysql"
	"treaty.invalid/treaty/treatytest"
)

var unbound = context.Background()

func start(t *testing.T) (*treatytest.Recorder, *treaty.Client) {
	client, err := treaty.New(treaty.Config{})
	equal(t, err, nil)
	return treatytest.Start(t), client
}

func equal(t *testing.T, got, expected any) {
	t.Helper()
	if !reflect.DeepEqual(got, expected) {
		t.Fatalf("got %+v, expected %+v", got, expected)
	}
}

func TestOnlyACommitSendsAndAConflictIsNotRetried(t *testing.T) {
	recorder, client := start(t)
	order := treaty.Delivery{Topic: "orders", Data: json.Number("9007199254740993"), Key: "7", Delay: time.Second, Schedule: []time.Duration{time.Hour}}
	var paid, held string
	equal(t, client.Transaction(unbound, "pay", func(ctx context.Context) error {
		paid = treaty.XID(ctx)
		return client.Transaction(ctx, "nested", func(ctx context.Context) error { return client.Send(ctx, order) })
	}), nil)
	equal(t, client.Retry(unbound, "held", func(ctx context.Context) error {
		held = treaty.XID(ctx)
		equal(t, client.Send(ctx, treaty.Delivery{Topic: "lost"}), nil)
		return treaty.ErrConflict
	}), treaty.ErrConflict)
	for range 2 {
		_, err := client.Publish(unbound, treaty.Message{Name: "news", IdempotencyKey: "k", Deliveries: []treaty.Delivery{{To: "msg:mail"}}})
		equal(t, err, nil)
	}
	equal(t, client.Commit(unbound, paid, 0), nil)
	equal(t, errors.Is(client.Commit(unbound, held, 0), treaty.ErrRolledBack), true)
	equal(t, recorder.Blocks(), []treatytest.Block{
		{Name: "pay", XID: paid, Outcome: treatytest.Committed},
		{Name: "held", XID: held, Outcome: treatytest.RolledBack},
	})
	equal(t, recorder.Messages(), []treaty.Delivery{order, {To: "msg:mail"}})
}

func TestAMockedCallNeedsNoReceipt(t *testing.T) {
	_, client := start(t)
	mock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Seen", r.Header.Get("TX-XID"))
	}))
	defer mock.Close()
	call := func(ctx context.Context) error {
		request, _ := http.NewRequestWithContext(ctx, http.MethodPost, mock.URL, nil)
		response, err := (&treaty.Transport{Origins: []string{mock.URL}}).RoundTrip(request)
		equal(t, err, nil)
		equal(t, response.Header.Get("Seen"), treaty.XID(ctx))
		return response.Body.Close()
	}
	equal(t, client.Transaction(unbound, "pay", call), nil)
	equal(t, call(unbound), nil)
}

func TestTheRestIsRefused(t *testing.T) {
	_, client := start(t)
	for remedy, err := range map[string]error{
		"treaty dev":             client.CancelMessage(unbound, "tc:1:5", treaty.CancelOptions{}),
		"no block with that xid": client.Commit(unbound, "tc:1:5", 0),
	} {
		if !errors.Is(err, treaty.ErrRejected) || !strings.Contains(err.Error(), remedy) {
			t.Errorf("got %v, expected a rejection with %q", err, remedy)
		}
	}
}

func TestOnceNeedsNoDatabase(t *testing.T) {
	_, client := start(t)
	once, runs := treatysql.NewOnce(nil, treaty.PostgreSQL), 0
	equal(t, once.CreateTable(unbound), nil)
	pay := treaty.RequireXID(once.Handler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		runs++
		fmt.Fprint(w, runs)
	})))
	post := func(ctx context.Context, key, body string) *httptest.ResponseRecorder {
		w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/pay", strings.NewReader(body))
		r.Header = http.Header{"Tx-Xid": {treaty.XID(ctx)}, "Idempotency-Key": {key}}
		pay.ServeHTTP(w, r)
		return w
	}
	for _, expected := range []string{"1 1 2", "3 3 4"} {
		equal(t, client.Transaction(unbound, "pay", func(ctx context.Context) error {
			equal(t, fmt.Sprint(post(ctx, "a", "").Body, post(ctx, "a", "").Body, post(ctx, "b", "").Body), expected)
			equal(t, post(ctx, "a", "other").Code, 422)
			return nil
		}), nil)
	}
}

package scope_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatysql"
)

func TestTheOptionWinsOverBothVariablesAndTheCoordinatorURLOverTheServer(t *testing.T) {
	named := func(name string) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"xid": "%s:1:5", "status": "Begin"}`, name)
		}))
		t.Cleanup(server.Close)
		return server.URL
	}
	option, url, server := named("option"), named("url"), named("server")
	for _, c := range []struct{ option, url, server, expected string }{
		{option, url, server, "option:1:5"},
		{"", url, server, "url:1:5"},
		{"", "", server, "server:1:5"},
	} {
		t.Setenv("TREATY_COORDINATOR_URL", c.url)
		t.Setenv("TREATY_SERVER", c.server)
		client, err := treaty.New(treaty.Config{CoordinatorURL: c.option, Token: "tty_test", RetryTime: time.Millisecond})
		if err != nil {
			t.Fatal(err)
		}
		if xid, err := client.Begin(context.Background(), "case", treaty.TxOptions{}); xid != c.expected {
			t.Errorf("got %q and %v, expected %s", xid, err, c.expected)
		}
	}
}

func TestEachEntryPointRefusesACompatThatIsGone(t *testing.T) {
	const refusal = "TREATY_COMPAT asks for a behaviour that Treaty no longer has; follow the upgrade steps in the changelog, and unset it"
	callee := httptest.NewServer(http.NotFoundHandler())
	defer callee.Close()
	get := func() error {
		response, err := (&treaty.Transport{Origins: []string{callee.URL}}).RoundTrip(httptest.NewRequest("GET", callee.URL, nil))
		if err == nil {
			response.Body.Close()
		}
		return err
	}
	panicOf := func(construct func()) func() error {
		return func() (err error) {
			defer func() { err, _ = recover().(error) }()
			construct()
			return nil
		}
	}
	for name, start := range map[string]func() error{
		"New":           func() error { _, err := treaty.New(treaty.Config{}); return err },
		"JoinStatement": func() error { _, err := treaty.JoinStatement(""); return err },
		"Transport":     get,
		"Public":        panicOf(func() { treaty.Public(nil) }),
		"RequireXID":    panicOf(func() { treaty.RequireXID(nil) }),
		"Wrap":          panicOf(func() { treatysql.Wrap(nil) }),
		"NewBarrier":    panicOf(func() { treatysql.NewBarrier(nil, treaty.PostgreSQL) }),
		"NewOnce":       panicOf(func() { treatysql.NewOnce(nil, treaty.PostgreSQL) }),
	} {
		for value, passes := range map[string]bool{"": true, "0.9": true, " 0.9\n": true, "0.8": false, "0.10": false, "yes": false} {
			t.Setenv("TREATY_COMPAT", value)
			if err := start(); passes && err != nil || !passes && fmt.Sprint(err) != refusal {
				t.Errorf("%s with %q: got %v", name, value, err)
			}
		}
	}
	t.Setenv("TREATY_COMPAT", "0.5")
	if _, err := treatysql.Open("pgx", ""); fmt.Sprint(err) != refusal {
		t.Errorf("Open: got %v", err)
	}
}

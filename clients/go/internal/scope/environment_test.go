package scope_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"treaty.invalid/treaty"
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

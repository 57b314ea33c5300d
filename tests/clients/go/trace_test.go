package main

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"go.opentelemetry.io/otel/propagation"
	"treaty.invalid/treaty"
)

func TestABeginJoinsTheCurrentTrace(t *testing.T) {
	const parent = "00-0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7-01"
	received := make(chan string, 16)
	// The coordinator may call only the service's port, where earlier tests may have left retries.
	listener, err := net.Listen("tcp", "127.0.0.1:"+os.Getenv("PORT"))
	if err != nil {
		t.Fatal(err)
	}
	participant := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("TX-Receipt", "participant")
		io.WriteString(w, "{}")
		if r.URL.Path == "/traced" {
			received <- r.Header.Get("Traceparent")
		}
	}))
	participant.Listener.Close()
	participant.Listener = listener
	participant.Start()
	defer participant.Close()
	delivery := treaty.Delivery{To: participant.URL + "/traced", Data: struct{}{}}
	traced := propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier{"traceparent": parent})
	recipe := func(ctx context.Context) string {
		carrier := propagation.MapCarrier{}
		propagation.TraceContext{}.Inject(ctx, carrier)
		return carrier.Get("traceparent")
	}
	for name, c := range map[string]struct {
		ctx         context.Context
		traceparent func(context.Context) string
		expected    string
	}{
		"a span":      {traced, recipe, parent},
		"no span":     {context.Background(), recipe, ""},
		"no option":   {traced, nil, ""},
		"a bad value": {traced, func(context.Context) string { return "a\nb" }, ""},
	} {
		client, err := treaty.New(treaty.Config{Traceparent: c.traceparent})
		if err == nil {
			err = client.Transaction(c.ctx, "traced", func(ctx context.Context) error { return client.Send(ctx, delivery) })
		}
		if err == nil {
			_, err = client.Publish(c.ctx, treaty.Message{Name: "traced", Deliveries: []treaty.Delivery{delivery}})
		}
		if err != nil {
			t.Fatal(name, err)
		}
		for range 2 {
			select {
			case got := <-received:
				if got != c.expected {
					t.Errorf("%s: the participant got %q", name, got)
				}
			case <-time.After(time.Minute):
				t.Fatal(name, "the participant was not called")
			}
		}
	}
}

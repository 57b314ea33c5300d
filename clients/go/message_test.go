package treaty_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"treaty.invalid/treaty"
)

// treatyd 0.9.0 refuses the member "receipt", whatever its value.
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

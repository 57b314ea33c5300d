package scope_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/internal/scope"
)

const caseXID = "tc:1:5"

// receiptCase is a line of clients/receipt_cases.txt, which explains the inputs.
type receiptCase struct {
	name, kind, expected string

	Method, Request, To           string
	NoReceipts                    string `json:"no_receipts"`
	ReadOnly                      string `json:"read_only"`
	Calls, Status, Keys, Responds int
	Receipts, Tokens              []string
	Headers                       map[string]string
}

func readReceiptCases(t *testing.T) (cases []receiptCase) {
	file, err := os.ReadFile("testdata/receipt_cases.txt") // a link, because go test's cache watches only the module
	if err != nil {
		t.Fatal(err)
	}
	var defaults string
	start := regexp.MustCompile(`^(|#|defaults|block|binding|joined|public|target|((python|go|typescript|java|c)[,:])+)$`)
	for line := range strings.SplitSeq(string(file), "\n") {
		switch first, rest, _ := strings.Cut(line, " "); {
		case !start.MatchString(first):
			t.Fatal("unknown kind or language: ", line)
		case first == "defaults":
			defaults = rest
		case strings.HasSuffix(first, ":"):
			if strings.Contains(first, "go") {
				cases[len(cases)-1].expected = rest
			}
		case first != "" && first != "#":
			inputs, expected, _ := strings.Cut(rest, " |")
			c := receiptCase{name: first + " " + inputs, kind: first, expected: expected}
			for _, object := range []string{defaults, inputs} {
				decoder := json.NewDecoder(strings.NewReader(object))
				decoder.DisallowUnknownFields()
				if err := decoder.Decode(&c); err != nil {
					t.Fatal(line, err)
				}
			}
			cases = append(cases, c)
		}
	}
	if len(cases) == 0 {
		t.Fatal("the file has no case")
	}
	return cases
}

// receiptRun plays the coordinator and the called service, and counts the current case's events.
type receiptRun struct {
	receiptCase
	mutex  sync.Mutex
	events map[string]int
}

func (c *receiptRun) note(event string, times int) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if times > 0 {
		c.events[event] += times
	}
}

func (c *receiptRun) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Status   string
		Receipts []string
	}
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		c.note(err.Error(), 1)
	}
	status := "Begin"
	if route := path.Base(r.URL.Path); route == "work" {
		c.note(body.Status, 1)
	} else if route != "transactions" {
		c.note(route, 1)
		status = map[string]string{"commit": "Committed", "rollback": "Rollbacked"}[route]
	}
	c.note("presented", len(body.Receipts))
	fmt.Fprintf(w, `{"xid": %q, "status": %q}`, caseXID, status)
}

func (c *receiptRun) RoundTrip(r *http.Request) (*http.Response, error) {
	token, keys, w := r.Header.Get("TX-Call"), "", httptest.NewRecorder()
	if token == "" {
		c.note("unasked", 1)
	} else {
		c.note(token[:1], 1)
		if r.Header.Get("TX-Read-Only") == token {
			c.note("read_only", 1)
		}
	}
	for i := 0; i < c.Keys; i++ {
		keys += fmt.Sprintf(" tx-call.%016x", rand.Uint64())
	}
	for _, receipt := range c.Receipts {
		w.Header().Add("TX-Receipt", strings.ReplaceAll(receipt, "TOKEN", token)+keys)
	}
	for name, value := range c.Headers {
		w.Header().Set(name, strings.ReplaceAll(value, "TOKEN", token))
	}
	w.WriteHeader(c.Status)
	return w.Result(), nil
}

func (c *receiptRun) makeCalls(ctx context.Context) {
	transport := treaty.Transport{Origins: []string{"http://stock"}, Base: c}
	for i := 0; i < c.Calls; i++ {
		response, err := transport.RoundTrip(httptest.NewRequest(c.Method, "http://stock/take", nil).WithContext(ctx))
		if err == nil {
			_, err = io.ReadAll(response.Body)
			response.Body.Close()
		}
		if err != nil {
			c.note("raises", 1)
		}
	}
}

func (c *receiptRun) serve(t *testing.T, middleware func(http.Handler) http.Handler) {
	w, r := httptest.NewRecorder(), httptest.NewRequest(c.Request, "/", nil)
	if c.ReadOnly != "" {
		r.Header.Set("TX-Read-Only", c.ReadOnly)
	} else {
		r.Header.Set("TX-XID", caseXID)
	}
	for _, token := range c.Tokens {
		r.Header.Add("TX-Call", token)
	}
	middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c.makeCalls(r.Context())
		w.WriteHeader(c.Responds)
	})).ServeHTTP(w, r)
	for _, receipt := range w.Result().Header.Values("TX-Receipt") {
		words := strings.Split(receipt, " ")
		if words[0] != c.Tokens[0] {
			t.Errorf("the receipt %q has another token", receipt)
		}
		c.note("receipt", 1)
		c.note("passed", len(words)-1)
	}
	for _, mark := range []string{"thrown", "refused"} {
		if token := w.Result().Header.Get("TX-" + mark); token != "" && token == c.Tokens[0] {
			c.note(mark, 1)
		}
	}
	c.note("conflict", len(w.Result().Header.Values("TX-Conflict")))
}

func lookUpTarget(to string) string {
	if u, err := url.Parse(to); err == nil && u.IsAbs() {
		to = scope.TargetOf(u)
	}
	if targets, err := scope.SelectTargets(nil); err != nil {
		return "malformed"
	} else if targets.Has(to) {
		return "exempt"
	}
	return "asked"
}

// The default client keeps its first server, so that must outlive a test that is repeated.
var (
	currentRun      = new(receiptRun)
	caseCoordinator = httptest.NewServer(currentRun)
)

func TestReceiptsAgreeWithTheSharedCases(t *testing.T) {
	c := currentRun
	t.Setenv("TREATY_COORDINATOR_URL", caseCoordinator.URL)
	t.Setenv("TREATY_TOKEN", "tty_test")
	t.Setenv("TREATY_TOKEN_FILE", "")
	for _, each := range readReceiptCases(t) {
		c.receiptCase, c.events = each, map[string]int{}
		t.Run(c.name, func(t *testing.T) {
			// A client's option would outlast the case, because it also applies to the process.
			t.Setenv("TREATY_NO_RECEIPTS", c.NoReceipts)
			switch c.kind {
			case "target":
				c.note(lookUpTarget(c.To), 1)
			case "joined":
				c.serve(t, treaty.RequireXID)
			case "public":
				c.serve(t, treaty.Public)
			case "binding":
				c.makeCalls(treaty.WithXID(context.Background(), caseXID))
			case "block":
				client, err := treaty.New(treaty.Config{})
				if err != nil {
					t.Fatal(err)
				}
				// The coordinator's events show the outcome.
				_ = client.Transaction(treaty.Outside(context.Background()), "case", func(ctx context.Context) error { c.makeCalls(ctx); return nil })
			default:
				t.Fatal("unknown kind")
			}
			got, expected := []string{}, strings.Fields(c.expected)
			for event, times := range c.events {
				got = append(got, strings.TrimSuffix(fmt.Sprintf("%s*%d", event, times), "*1"))
			}
			slices.Sort(got)
			slices.Sort(expected)
			if fmt.Sprint(got) != fmt.Sprint(expected) {
				t.Errorf("got %v, expected %v", got, expected)
			}
		})
	}
}

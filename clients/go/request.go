package treaty

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"treaty.invalid/treaty/internal/scope"
)

const (
	connectTimeout  = 2 * time.Second
	responseTimeout = 5 * time.Second // short, so that a frozen leader does not use up the retry time
	backoffFirst    = 50 * time.Millisecond
	backoffMax      = time.Second
	bodyMax         = 64 << 20

	// treatyd rejects a body above http_body_max unread, and closes the connection. The failed
	// write would then hide that answer, so a body of this size waits for the server's consent.
	consentBytesMin = 64 << 10
	consentTimeout  = time.Second // a gateway may ignore Expect
)

// object is a request body. The API treats a nil member as absent.
type object map[string]any

func optional[T comparable](v T) any {
	var zero T
	if v == zero {
		return nil
	}
	return v
}

// milliseconds rounds up, so that a short duration does not become the default.
func milliseconds(d time.Duration) int64 {
	if d > 0 && d%time.Millisecond != 0 {
		return d.Milliseconds() + 1
	}
	return d.Milliseconds()
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.Read(b) // it never fails
	return b
}

func keyOrRandom(key string) string {
	if key != "" {
		return key
	}
	// The prefix tells the coordinator that the caller has not chosen this key.
	return "tx-resend." + hex.EncodeToString(randomBytes(16))
}

// request is a request to the coordinator that is safe to repeat.
type request struct {
	op       string
	path     string // below /api/v1; "{xid}" stands for xid
	xid      string
	key      string        // the Idempotency-Key
	body     any           // an object or a json.RawMessage; nil for a GET
	wait     time.Duration // how long the coordinator may hold the response back
	harmless bool          // it does not matter whether a lost attempt was applied
}

// attempt is the result of sending a request once.
type attempt struct {
	sends  int32 // 0 without a connection; more than 1 if net/http repeated it on a new one
	status int   // 0 without a complete response
	header http.Header
	body   []byte
	err    error
}

func (a attempt) maybeApplied() bool {
	declined := a.status == http.StatusTemporaryRedirect || a.status/100 == 4
	return a.sends > 1 || a.sends == 1 && !declined
}

// outage is a series of attempts that no coordinator has answered.
type outage struct{ first, last time.Time }

// noteOutage returns the outage's start. After a gap of the retry time, a failure starts a new outage.
func (c *Client) noteOutage() time.Time {
	now := time.Now()
	next := outage{now, now}
	if known := c.outage.Load(); known != nil && now.Sub(known.last) < c.retryTime {
		next.first = known.first
	}
	c.outage.Store(&next)
	return next.first
}

func (r request) begins() bool {
	return r.path == "transactions" || r.path == "sagas" || r.path == "messages"
}

// do repeats a request until a coordinator answers it, and decodes the answer
// into out. Once an attempt may have been applied, only an answer that states
// the outcome prevents ErrUnknown.
func (c *Client) do(ctx context.Context, r request, out any) error {
	path, body, err := r.encode()
	if err != nil {
		return err
	}
	failure := &Error{Kind: ErrUnavailable, Op: r.op, XID: r.xid, Key: r.key}
	deadline := time.Now().Add(c.retryTime)
	server, position := c.answered.Load().(string), 0
	redirected, maybeApplied, failures := false, false, 0
	for backoff := backoffFirst; ctx.Err() == nil; {
		a := c.send(ctx, server, path, r, body)
		if a.status/100 == 2 {
			if a.err = decodeAnswer(a.body, out); a.err == nil {
				c.answered.Store(server)
				c.outage.Store(nil)
				return nil
			}
		}
		failure.record(a)
		if a.maybeApplied() && !r.harmless {
			maybeApplied, failure.Kind = true, ErrUnknown
		}
		if a.status/100 == 4 && a.status != http.StatusTooManyRequests && failure.Code != "" {
			c.answered.Store(server)
			c.outage.Store(nil)
			failure.Kind = failure.classify(maybeApplied)
			return failure
		}
		if leader := a.redirect(server); leader != "" && !redirected {
			server, redirected = leader, true
			continue
		}
		pause := jitter(backoff)
		if seconds, err := strconv.ParseUint(a.header.Get("Retry-After"), 10, 31); err == nil && a.status == http.StatusTooManyRequests {
			pause += time.Duration(seconds) * time.Second
		}
		left := time.Until(deadline)
		if a.status == http.StatusTooManyRequests {
			c.outage.Store(nil)
		} else if ctx.Err() == nil {
			outageEnd := c.noteOutage().Add(c.retryTime)
			// If each new request waited in full, they would pile up in the application.
			if failures++; failures >= len(c.servers) && r.begins() && !maybeApplied {
				left = min(left, time.Until(outageEnd))
			}
		}
		if left < pause || !sleep(ctx, pause) {
			break
		}
		backoff = min(2*backoff, backoffMax)
		// The position advances by itself, so that a standby that redirects to
		// a dead leader cannot hide the other servers.
		if c.servers[position] == server {
			position = (position + 1) % len(c.servers)
		}
		server, position, redirected = c.servers[position], (position+1)%len(c.servers), false
	}
	if ctx.Err() != nil {
		failure.Err = ctx.Err()
	}
	return failure
}

func isPrintable(text string) bool {
	return !strings.ContainsFunc(text, func(c rune) bool { return c < ' ' || c > '~' })
}

func (r request) encode() (path string, body []byte, err error) {
	if strings.Contains(r.path, "{xid}") {
		if err := checkXID(r.xid); err != nil {
			return "", nil, err
		}
	}
	if !isPrintable(r.key) {
		return "", nil, &Error{Kind: ErrRejected, Op: r.op, Detail: "the idempotency key is not printable ASCII"}
	}
	if r.body != nil {
		if body, err = json.Marshal(r.body); err != nil {
			return "", nil, &Error{Kind: ErrRejected, Op: r.op, XID: r.xid, Err: err}
		}
	}
	return "/api/v1/" + strings.Replace(r.path, "{xid}", url.PathEscape(r.xid), 1), body, nil
}

func (c *Client) send(ctx context.Context, server, path string, r request, body []byte) attempt {
	if standIn := scope.StandIn.Load(); standIn != nil {
		status, answer := (*standIn)(r.path, r.xid, r.key, body)
		return attempt{sends: 1, status: status, body: answer}
	}
	token, err := c.token()
	if err != nil {
		return attempt{err: err}
	}
	method, header := http.MethodGet, http.Header{}
	if body != nil {
		method = http.MethodPost
		header.Set("Content-Type", "application/json")
	}
	if len(body) >= consentBytesMin {
		header.Set("Expect", "100-continue")
	}
	if token != "" {
		header.Set("Authorization", "Bearer "+token)
	}
	if r.key != "" {
		header.Set("Idempotency-Key", r.key)
	}
	if c.traceparent != nil && r.begins() {
		// The coordinator ignores an invalid value, but net/http would fail the request.
		if value := c.traceparent(ctx); value != "" && isPrintable(value) {
			header.Set("Traceparent", value)
		}
	}
	var sends atomic.Int32
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { sends.Add(1) },
	})
	a := exchange(ctx, c.coordinator, method, server+path, header, body, responseTimeout+r.wait)
	a.sends = sends.Load()
	return a
}

// exchange sends one HTTP request and follows no redirect.
func exchange(ctx context.Context, transport http.RoundTripper, method, target string, header http.Header, body []byte, timeout time.Duration) attempt {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r, err := http.NewRequestWithContext(limited, method, target, bytes.NewReader(body))
	if err != nil {
		return attempt{err: err}
	}
	r.Header = header
	response, err := transport.RoundTrip(r)
	if err == nil {
		defer response.Body.Close()
		body, err = io.ReadAll(http.MaxBytesReader(nil, response.Body, bodyMax))
	}
	if err != nil && ctx.Err() == nil && limited.Err() != nil {
		// Callers must not mistake this for the end of their own context.
		err = fmt.Errorf("no response within %v", timeout)
	}
	if err != nil {
		return attempt{err: fmt.Errorf("%s: %w", r.URL.Host, err)}
	}
	return attempt{status: response.StatusCode, header: response.Header, body: body}
}

// decodeAnswer accepts only the coordinator's answer, which always names a
// transaction, and not any 200 of something else at its address.
func decodeAnswer(body []byte, out any) error {
	var state State
	if json.Unmarshal(body, &state) != nil || checkXID(state.XID) != nil || state.Status == "" {
		return errors.New("the response is not a coordinator's")
	}
	if out == nil {
		return nil
	}
	return json.Unmarshal(body, out)
}

// redirect returns the origin of the leader that a standby names, or "".
func (a attempt) redirect(from string) string {
	to, err := url.Parse(a.header.Get("Location"))
	if a.status != http.StatusTemporaryRedirect || err != nil || !scope.IsHTTP(to) {
		return ""
	}
	if strings.HasPrefix(from, "https:") && to.Scheme != "https" {
		return "" // the token would travel in clear text
	}
	return scope.OriginOf(to)
}

func (e *Error) record(a attempt) {
	var problem struct {
		Code, Detail, XID string
		Status            Status `json:"transaction_status"`
	}
	// A body that is no problem document leaves the members empty.
	_ = json.Unmarshal(a.body, &problem)
	e.HTTPStatus, e.Code, e.Detail, e.Status, e.Err = a.status, problem.Code, problem.Detail, problem.Status, a.err
	if e.XID == "" {
		e.XID = problem.XID
	}
}

// classify returns the kind of a 4xx answer.
func (e *Error) classify(maybeApplied bool) error {
	switch {
	case e.Code == "wrong_state" && e.Status.RolledBack():
		return ErrRolledBack
	case maybeApplied:
		return ErrUnknown
	case e.Code == "lock_conflict" || e.Code == "lock_timeout" || e.Code == "deadlock":
		return ErrConflict
	}
	return ErrRejected
}

func jitter(backoff time.Duration) time.Duration {
	return backoff/2 + backoff/2*time.Duration(randomBytes(1)[0])/255
}

func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

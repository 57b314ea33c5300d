package treaty

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"
)

// Call is a call to a participant.
type Call struct {
	XID      string
	BranchID string
	Op       string // "try", "confirm", "cancel", "action" or "compensate"
	Header   http.Header
	Body     []byte // the branch's data, the step's input or the message

	transType  string
	requireTry bool
}

// Key is the same in all calls of a branch. Pass it to outside services as the idempotency key.
func (c *Call) Key() string { return c.XID + "/" + c.BranchID }

// Decode decodes the JSON body into v. An empty body leaves v unchanged.
func (c *Call) Decode(v any) error {
	if len(c.Body) == 0 {
		return nil
	}
	return json.Unmarshal(c.Body, v)
}

// Operation does a participant's work in tx, which it must neither commit nor
// roll back. The result, which may be nil, becomes the JSON response. Any error
// rolls tx back: a [Refusal] is final, and other errors are answered with 500,
// which the coordinator retries. ctx is in no global transaction. A write
// on another hooked connection, a block, a saga or a message needs [Outside].
// At the timeout of a try or a delivery, ctx ends and tx is rolled back.
type Operation[T any] func(ctx context.Context, tx T, call *Call) (result any, err error)

// Participant holds a participant's operations. TCC needs Try, Confirm and
// Cancel, a saga step Action and Compensate, and a message's consumer Action.
type Participant[T any] struct {
	Try, Confirm, Cancel Operation[T]
	Action, Compensate   Operation[T]
	// Duplicate, if set, answers a repeated Try or Action in place of the stored
	// result. It must change nothing.
	Duplicate Operation[T]
	// RequireTry refuses a confirm without a try, as setting Try does. Use it if
	// try runs elsewhere, behind the same barrier table.
	RequireTry bool
	// Provider, if set, calls an outside service after each TCC operation.
	// Try, Confirm and Cancel are then optional.
	Provider *Provider
}

const timeoutHeader = "TX-Timeout" // on a try or a delivery: the milliseconds for which its sender waits

var timeoutPattern = regexp.MustCompile(`^[1-9][0-9]{0,8}$`)

// Handler returns the HTTP handler of a participant: one URL for all its
// operations. Each operation takes effect once, and a repeated call gets the first result.
// A cancel or compensation whose try or action never ran does nothing, and
// makes the handler refuse that try or action if it arrives later. A repeat of a
// call that is still running gets 425, "in progress".
//
// The handler does not authenticate its callers.
func (b *Barrier[T]) Handler(p Participant[T]) http.Handler {
	operations := map[string]Operation[T]{
		"try": p.Try, "confirm": p.Confirm, "cancel": p.Cancel, "action": p.Action, "compensate": p.Compensate,
	}
	if p.Provider != nil {
		if p.Provider.Authorize == nil || p.Provider.Capture == nil || p.Provider.Release == nil {
			panic("treaty: a Provider needs Authorize, Capture and Release")
		}
		for _, op := range []string{"try", "confirm", "cancel"} {
			if operations[op] == nil {
				operations[op] = func(context.Context, T, *Call) (any, error) { return nil, nil }
			}
		}
	}
	var running runningCalls
	apply := func(ctx context.Context, call *Call) (response []byte, err error) {
		if !running.add(call) {
			return nil, errInProgress
		}
		remove := sync.OnceFunc(func() { running.remove(call) })
		defer remove()
		var deadline time.Time
		if ms := call.Header.Get(timeoutHeader); timeoutPattern.MatchString(ms) {
			timeout, _ := time.ParseDuration(ms + "ms") // it matches the pattern
			deadline = time.Now().Add(timeout)
			var cancel context.CancelFunc
			ctx, cancel = context.WithDeadline(ctx, deadline)
			defer cancel()
			// An operation that ignores ctx has lost its transaction, so a repeat need not wait for it.
			defer time.AfterFunc(timeout, remove).Stop()
		}
		call.requireTry = p.RequireTry || operations["try"] != nil
		hasResults, err := b.hasResults(ctx)
		if err != nil {
			return nil, err
		}
		err = b.guard(ctx, call.XID, func(ctx context.Context, tx local[T]) error {
			verdict, err := tx.enterAlone(ctx, call)
			var result any
			switch {
			case verdict == verdictUntried:
				err = Refuse("NoTry", "the branch has no successful try to confirm; run the try and retry, or resolve the branch by hand")
			case verdict == verdictSuspended && call.Op == "cancel":
				err = Refuse("Suspended", "the branch is already confirmed")
			case verdict == verdictSuspended:
				err = Refuse("Suspended", "the branch is already rolled back")
			case verdict == verdictRun:
				result, err = operations[call.Op](ctx, tx.tx, call)
				if !deadline.IsZero() && !time.Now().Before(deadline) {
					err = diagnose("Timeout", "%s has exceeded its timeout, and is rolled back", call.Op)
				}
			case verdict == verdictDuplicate && p.Duplicate != nil && (call.Op == "try" || call.Op == "action"):
				if result, err = p.Duplicate(ctx, tx.tx, call); err != nil {
					// The work is done, so a refusal must not reach the caller.
					err = fmt.Errorf("answering a duplicate: %v", err)
				}
			case verdict == verdictDuplicate && hasResults:
				response, err = tx.loadResult(ctx, call)
			}
			if err == nil && result != nil {
				response, err = json.Marshal(result)
			}
			if err != nil || verdict != verdictRun {
				return err
			}
			if response == nil || string(response) == "{}" {
				return tx.confirmIntact(ctx, call)
			}
			if !hasResults {
				return diagnose("Internal", "the barrier cannot store the result; create the table %s, "+
					"and grant SELECT, INSERT and DELETE on it", tx.sql.results.table)
			}
			return tx.confirmAndStore(ctx, call, func(ctx context.Context, tx local[T]) error {
				return tx.storeResult(ctx, call, response)
			})
		})
		return response, err
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !allowMethod(w, r, http.MethodPost) {
			return
		}
		call, err := readCall(w, r)
		if err == nil && operations[call.Op] == nil {
			err = errors.New("this participant has no such operation")
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		response, err := apply(r.Context(), call)
		if err == nil && p.Provider != nil {
			response, err = b.callProvider(r.Context(), p.Provider, call, response)
		}
		b.respond(w, call, response, err)
	})
}

// CheckBack returns the HTTP handler that tells the coordinator whether the
// local transaction of a [Barrier.Send] committed. The answer is final: it
// waits for a transaction that is open, and fences out one that has not begun.
func (b *Barrier[T]) CheckBack() http.Handler {
	var running runningCalls
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !allowMethod(w, r, http.MethodGet) {
			return
		}
		xid, err := barrierValue(r, "gid", 128)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		call, reason := senderCall(xid), ""
		if !running.add(call) {
			b.respond(w, call, nil, errInProgress)
			return
		}
		defer running.remove(call)
		err = b.transact(r.Context(), func(ctx context.Context, tx local[T]) (err error) {
			if _, err = tx.insert(ctx, call, "msg", "rollback"); err == nil {
				reason, err = tx.reason(ctx, call)
			}
			return err
		})
		if err == nil && reason == "rollback" {
			err = Refuse("RolledBack", "the local transaction did not commit")
		}
		b.respond(w, call, nil, err)
	})
}

// runningCalls turns away a repeat, which would hold a connection while it waits
// for the barrier row.
type runningCalls struct{ began sync.Map }

// A repeat waits for a call that is younger than quickCall, so duplicates of quick work get its result.
const (
	quickCall = time.Second
	quickPoll = 10 * time.Millisecond
)

func (r *runningCalls) add(c *Call) bool {
	for {
		began, found := r.began.LoadOrStore(workKey(c), time.Now())
		if !found || time.Since(began.(time.Time)) > quickCall {
			return !found
		}
		time.Sleep(quickPoll)
	}
}

func (r *runningCalls) remove(c *Call) { r.began.Delete(workKey(c)) }

// diagnosis is a fault that the package has found. Its text has none of the
// user's data, so operators may see it.
type diagnosis struct {
	code string
	error
}

func (d *diagnosis) Unwrap() error { return d.error }

func diagnose(code, format string, args ...any) error {
	return &diagnosis{code, fmt.Errorf(format, args...)}
}

// notStarted marks the failure of a call that has not started its saga's step, and so is no attempt.
type notStarted struct{ error }

// errorType names the type of err, or of what fmt.Errorf has wrapped in it.
func errorType(err error) string {
	name := fmt.Sprintf("%T", err)
	if cause := errors.Unwrap(err); cause != nil && strings.HasPrefix(name, "*fmt.") {
		return errorType(cause)
	}
	return name
}

func allowMethod(w http.ResponseWriter, r *http.Request, method string) bool {
	if r.Method != method {
		w.Header().Set("Allow", method)
		http.Error(w, "the method must be "+method, http.StatusMethodNotAllowed)
	}
	return r.Method == method
}

func readCall(w http.ResponseWriter, r *http.Request) (c *Call, err error) {
	c = &Call{Header: r.Header}
	for _, p := range []struct {
		name string
		max  int
		to   *string
	}{{"gid", 128, &c.XID}, {"branch_id", 128, &c.BranchID}, {"op", 45, &c.Op}, {"trans_type", 45, &c.transType}} {
		if *p.to, err = barrierValue(r, p.name, p.max); err != nil {
			return nil, err
		}
	}
	c.Body, err = io.ReadAll(http.MaxBytesReader(w, r.Body, bodyMax))
	return c, err
}

// barrierValue returns a query parameter that fits its column. MySQL would
// truncate a longer one and ignore trailing spaces, and so confuse two calls.
func barrierValue(r *http.Request, name string, max int) (string, error) {
	values := r.URL.Query()[name]
	if len(values) != 1 || values[0] == "" || len(values[0]) > max ||
		strings.IndexFunc(values[0], func(c rune) bool { return c <= ' ' || c > '~' }) >= 0 {
		return "", fmt.Errorf("the query needs one %s of 1 to %d printable ASCII characters without spaces", name, max)
	}
	return values[0], nil
}

func (b *Barrier[T]) respond(w http.ResponseWriter, c *Call, body []byte, err error) {
	status := http.StatusOK
	unstarted, isUnstarted := err.(notStarted)
	if isUnstarted {
		err = unstarted.error
	}
	refusal, refused := errors.AsType[*Refusal](err)
	switch {
	case refused:
		status = http.StatusConflict
	case errors.Is(err, errInProgress):
		status, refusal = http.StatusTooEarly, &Refusal{"InProgress", errInProgress.Error()}
	case err != nil:
		// Operators see the response, so the text of the user's error goes to the log alone.
		logf(b.ErrorLog, "treaty: %s of %s, branch %s, failed: %v", c.Op, c.XID, c.BranchID, err)
		status = http.StatusInternalServerError
		refusal = &Refusal{"Internal", c.Op + " failed with " + errorType(err) + "; see the participant's log"}
		if found, ok := errors.AsType[*diagnosis](err); ok {
			refusal = &Refusal{found.code, found.Error()}
		}
	case body == nil:
		body = []byte("{}")
	}
	if isUnstarted && status == http.StatusInternalServerError {
		body, _ = json.Marshal(object{"error": refusal.Name, "message": refusal.Message, "started": false})
	} else if c.Op == "try" && (status == http.StatusTooEarly || status == http.StatusInternalServerError && IsConflict(err)) {
		// The member tells the caller that a new transaction can succeed.
		body, _ = json.Marshal(object{"error": refusal.Name, "message": refusal.Message, "conflict": true})
	} else if err != nil {
		body, _ = json.Marshal(refusal) // two strings always encode
	}
	if err == nil {
		w.Header().Set(receiptHeader, participantReceipt)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	w.Write(body)
}

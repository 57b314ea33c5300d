package scope

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"
)

const keyPrefix = "tx-call."

var (
	tokenPattern   = regexp.MustCompile(`^[rw][0-9a-f]{16}$`)
	receiptPattern = regexp.MustCompile(`^[rw][0-9a-f]{16}(?: tx-call\.[0-9a-f]{16}){0,32}$`)
)

func randomID(prefix string) string {
	var id [8]byte
	rand.Read(id[:]) // it never fails
	return prefix + hex.EncodeToString(id[:])
}

// ParseReceipt returns an empty token if the text is malformed.
func ParseReceipt(text string) (token string, keys []string) {
	if !receiptPattern.MatchString(text) {
		return "", nil
	}
	words := strings.Split(text, " ")
	return words[0], words[1:]
}

// FormatReceipt is the inverse of ParseReceipt.
func FormatReceipt(token string, keys []string) string {
	return strings.Join(append([]string{token}, keys...), " ")
}

// Execution is one run of a handler for a request that asks for a receipt. Its key is open work at
// the coordinator from its first Effect until the caller presents it. clients/README.md has the rules.
type Execution struct {
	Token string
	route string
	key   string

	callerHasXID bool
	readOnly     bool // a participant has called it

	opening sync.Mutex // held during the request that opens the key
	opened  bool

	// The scope's mutex guards the rest.
	coordinator Coordinator // once the key may be open
	effects     int
	attempted   bool // a write
	streaming   bool // the receipt has left, so it takes no more keys
	withheld    bool
	delegated   bool
	thrown      bool
	refusal     error // why a 500 with RefusedMark replaces the handler's response
	innerJoins  bool  // so no refusal of its own counts
	hasRead     bool  // a table, without having joined
	cannotJoin  bool
}

// NewExecution returns nil unless the values of TX-Call are one token.
func NewExecution(request Headers, route string, mayWrite bool) *Execution {
	values := request("TX-Call")
	if len(values) != 1 || !tokenPattern.MatchString(values[0]) {
		return nil
	}
	redirected := values[0][0] == 'w' && !mayWrite
	return &Execution{
		Token: values[0], route: route, key: randomID(keyPrefix), withheld: redirected,
		callerHasXID: len(request("TX-XID"))+len(request("TX_XID")) > 0, readOnly: request.hasMark(ReadOnlyMark, values[0]),
	}
}

// Serves reports whether the scope belongs to the same request as e.
func (s *Scope) Serves(e *Execution) bool {
	return e != nil && s.Execution != nil && s.Execution.Token == e.Token
}

func (s *Scope) changeExecution(change func(*Execution)) {
	if s.Execution != nil {
		s.mutex.Lock()
		defer s.mutex.Unlock()
		change(s.Execution)
	}
}

// Withhold keeps the scope from giving a receipt.
func (s *Scope) Withhold() { s.changeExecution(func(e *Execution) { e.withheld = true }) }

// Delegate records that an inner middleware runs the handler, so the scope gives a receipt only if that does.
func (s *Scope) Delegate() {
	s.changeExecution(func(e *Execution) { e.delegated, e.innerJoins = true, true })
}

// DelegateTo is Delegate for a new scope. Unless that joins, it takes over the earlier reads.
func (s *Scope) DelegateTo(inner *Scope) {
	s.changeExecution(func(e *Execution) {
		e.delegated, e.innerJoins = true, inner.XID != ""
		inner.Execution.hasRead = e.hasRead && inner.XID == ""
	})
}

// Effect is something that an execution may have left in its transaction. It counts unless it is undone.
type Effect struct {
	scope  *Scope
	undone bool
}

// StartEffect opens the execution's key, unless it is open. It returns nil for any other scope.
// coordinator is nil for the default one.
func (s *Scope) StartEffect(ctx context.Context, coordinator Coordinator) (*Effect, error) {
	e := s.Execution
	if e == nil || s.XID == "" {
		return nil, nil
	}
	s.mutex.Lock()
	if s.ended {
		s.mutex.Unlock()
		return nil, s.errEnded()
	}
	e.effects++
	e.attempted = true
	s.mutex.Unlock()
	effect := &Effect{scope: s}

	e.opening.Lock()
	defer e.opening.Unlock()
	if e.opened {
		return effect, nil
	}
	coordinator, err := orDefault(coordinator)
	if err == nil {
		// Even a request that fails may have opened the key.
		s.changeExecution(func(e *Execution) { e.coordinator = coordinator })
		err = coordinator.ReportKey(ctx, s.XID, e.key, "open", e.route)
	}
	if err != nil {
		effect.Undo()
		err = fmt.Errorf("%w; %s needs the coordinator to give a receipt. If that is running, set TREATY_COORDINATOR_URL"+
			" and a token here, or list this service in its caller's TREATY_NO_RECEIPTS", err, e.route)
		s.drop(err)
		return nil, err
	}
	e.opened = true
	return effect, nil
}

// Undo records that the effect has certainly not happened. It accepts a nil receiver.
func (f *Effect) Undo() {
	if f != nil && !f.undone {
		f.undone = true
		f.scope.changeExecution(func(e *Execution) { e.effects-- })
	}
}

// EndExecution waits for the scope's work for at most limit, refuses any more, and withdraws
// the key if the execution has left nothing. It does nothing for any other scope, or a second time.
func (s *Scope) EndExecution(limit time.Duration) {
	e := s.Execution
	if e == nil {
		return
	}
	s.mutex.Lock()
	var withdrawAt Coordinator
	if !s.ended {
		s.await(limit, withStreams)
		// Only the response to a read may be abandoned.
		e.withheld = e.withheld || s.unfinished(withStreams) != nil || s.unfinished(withOptional) != nil
		s.ended = true
		if e.effects == 0 {
			withdrawAt, e.coordinator = e.coordinator, nil
		}
	}
	s.mutex.Unlock()
	if withdrawAt != nil {
		withdrawAt.EndWork(s.XID, e.key, "rolled_back")
	}
}

// Receipt returns the receipt for a response with that HTTP status, or "". inner is the header's
// present value. Before EndExecution, the caller must cut the response if Receipt later returns "".
func (s *Scope) Receipt(status int, inner string) string {
	e := s.Execution
	if e == nil {
		return ""
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	escaped := s.XID == "" && e.attempted && !e.delegated
	marked := e.thrown || e.isRefused() || s.declined != nil
	failed := s.lost != nil || s.dropped != nil || s.calleeConflict || len(s.conflicts) > 0
	if status >= http.StatusInternalServerError || e.withheld || escaped || marked || failed {
		return ""
	}
	var keys []string
	if e.delegated {
		var token string
		if token, keys = ParseReceipt(inner); token != e.Token {
			return ""
		}
	} else if status/100 == 3 && status != http.StatusNotModified && !e.attempted && len(s.keys) == 0 {
		return "" // a login check inside the handler looks the same
	}
	e.streaming = !s.ended
	if e.coordinator != nil || e.streaming && s.XID != "" {
		keys = append(keys, e.key)
	}
	return FormatReceipt(e.Token, append(keys, s.keys...))
}

// Revoke keeps the transaction from committing with the receipt of a stream that has failed, unless that has only read.
func (s *Scope) Revoke(ctx context.Context) {
	var counts bool
	s.changeExecution(func(e *Execution) { counts = s.XID != "" && (e.Token[0] == 'w' || e.effects > 0 || len(s.keys) > 0) })
	if !counts {
		return
	}
	if coordinator, err := orDefault(coordinatorOf(ctx)); err == nil { // otherwise it could not write either
		coordinator.EndWork(s.XID, s.Execution.key, "failed")
	}
}

// ReportsConflict reports whether the request's response tells of a lock conflict.
func (s *Scope) ReportsConflict(isError bool) bool {
	if s.Execution == nil {
		return isError && s.Conflicted.Load()
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return s.XID != "" && (s.calleeConflict || s.droppedConflict || len(s.conflicts) > 0 || IsConflict(s.lost))
}

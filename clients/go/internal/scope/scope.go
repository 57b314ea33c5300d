// Package scope holds the state that blocks, middleware and database hooks
// share: a context's global transaction, and its unfinished work.
package scope

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"reflect"
	"regexp"
	"sync"
	"sync/atomic"
	"time"
)

// Package treaty exports and documents these errors.
var (
	ErrInvalidXID = errors.New("treaty: invalid xid")
	ErrEnded      = errors.New("treaty: the block has ended")
	ErrRolledBack = errors.New("rolled back")
	ErrConflict   = errors.New("lock conflict")
)

// The pattern admits no character that has a meaning in an SQL string or a header.
var xidPattern = regexp.MustCompile(`^[A-Za-z0-9._:\[\]-]{1,108}:[1-9][0-9]{0,18}$`)

// MissingXID stands in for the empty xid that WithXID got. It is malformed, so every use of that context fails.
const MissingXID = "(missing xid)"

// CheckXID returns an ErrInvalidXID if xid is malformed.
func CheckXID(xid string) error {
	if xid == MissingXID {
		return fmt.Errorf("%w: WithXID got no xid, so the work would escape its caller's rollback;"+
			" pass the xid on, or use treaty.Outside(ctx) for work in no global transaction", ErrInvalidXID)
	}
	if !xidPattern.MatchString(xid) {
		return fmt.Errorf("%w: %.140q is not of the form host:port:number", ErrInvalidXID, xid)
	}
	return nil
}

// Kind is the origin of a scope.
type Kind int

const (
	Explicit Kind = iota // WithXID, Outside or the environment
	Unbound              // the context was never bound
	Request              // a middleware
	Block                // the block that began the transaction
)

// Scope is a context's global transaction, or its lack of one.
//
// The scope of a block or a request takes these steps:
//
//  1. Its block or middleware sets XID, Kind and Execution, which never change.
//  2. Its code runs. Work enters and leaves pending, and callees' receipts add keys.
//     Failed, lost, declined and calleeConflict each prevent a success for good. So does each of
//     conflicts and refusals until its own statement succeeds, and dropped until all of them have.
//  3. Its code reports success, which sets closed: the body returns, or the handler starts its
//     response. That report cannot cover work that fails afterwards, so such work sets lost.
//  4. Settle waits for pending, and returns the reason against a success.
//  5. A block's Settle or End, or EndExecution, sets ended, which refuses further work.
//     The commit or the receipt takes the keys. A rollback sets Failed, and perhaps Undone.
type Scope struct {
	XID  string
	Kind Kind
	// NoReceipts is the list of a block's client.
	NoReceipts Targets
	// Execution is nil unless the scope's request asks for a receipt.
	Execution *Execution
	// BehindBarrier marks the context of a barrier's work. The barrier's own local transaction has another scope.
	BehindBarrier bool
	// BarrierGID is the gid of a barrier's call, in both of those scopes. It is empty if the application has no work there.
	BarrierGID string
	// Failed keeps the block from committing after a part of the transaction
	// has failed, even if the rollback did not reach the coordinator.
	Failed atomic.Bool
	// Undone records that the rollback is known to be complete.
	Undone atomic.Bool
	// Conflicted records that the request or a callee has met a lock conflict.
	Conflicted atomic.Bool
	// WasBusy records that a statement with NOWAIT has met one, which counts only if the request fails.
	WasBusy atomic.Bool
	// Queues records that Retry will queue for a held row, so a statement waits only briefly.
	Queues atomic.Bool

	row       atomic.Value // see Row
	enclosing *Scope       // see Outside

	mutex           sync.Mutex
	blocks          map[string]int // running blocks begun from this scope, by goroutine ("" for any)
	pending         map[*Work]struct{}
	progress        chan struct{} // closed and replaced whenever work finishes
	lost            error
	dropped         error  // see drop
	droppedConflict bool   // a lock conflict is among the dropped work
	lastRefusal     uint64 // the failureClock of the last dropped work that is no conflict
	unclaimed       uint64 // that of the first which belongs to no statement, and so stays; or 0
	conflicts       failures
	refusals        failures
	declined        error // the code has received a callee's thrown decline
	calleeConflict  bool
	keys            []string // of the callees' receipts
	closed, ended   bool
	callbacks       []Callback
}

// Callback runs after a commit, or else after a rollback.
type Callback struct {
	OnCommit bool
	Run      func(context.Context) error
}

type key struct{}

// processOutside is the scope of every unbound context under TREATY_OUTSIDE=yes.
var processOutside = &Scope{}

// With returns a context that is bound to s.
func With(ctx context.Context, s *Scope) context.Context { return context.WithValue(ctx, key{}, s) }

// Of returns the scope of ctx, and never nil.
func Of(ctx context.Context) *Scope {
	if s, ok := ctx.Value(key{}).(*Scope); ok {
		return s
	}
	if r := ginRequest(ctx); r != nil {
		if s, ok := r.Context().Value(key{}).(*Scope); ok {
			return s
		}
	}
	if xid := os.Getenv("TREATY_XID"); xid != "" {
		return &Scope{XID: xid}
	}
	if os.Getenv("TREATY_OUTSIDE") == "yes" {
		return processOutside
	}
	return &Scope{Kind: Unbound}
}

// ginRequest returns the request of the gin.Context that ctx derives from, or
// nil. By default a gin.Context hides the values of its request's context.
func ginRequest(ctx context.Context) *http.Request {
	const ginContextKey = "_gin-gonic/gin/contextkey"
	found := ctx.Value(0) // the request's key before gin 1.10
	if c := reflect.Indirect(reflect.ValueOf(ctx.Value(ginContextKey))); c.Kind() == reflect.Struct {
		if field := c.FieldByName("Request"); field.IsValid() {
			found = field.Interface()
		}
	}
	r, _ := found.(*http.Request)
	return r
}

const unboundSet = "SET treaty_xid_once = '' /* unbound */"

// SetStatement returns the statement that names the scope to treaty-proxy.
func (s *Scope) SetStatement() (string, error) {
	if s.XID != "" {
		if err := CheckXID(s.XID); err != nil {
			return "", err
		}
	} else if s.Kind == Unbound || s.insideBlock() {
		// Code that uses the outer context inside a block has lost the block's.
		return unboundSet, nil
	}
	if xid := s.outsideOf(); xid != "" {
		return "SET treaty_xid_once = '' /* outside " + xid + " */", nil
	} else if s.Queues.Load() {
		return "SET treaty_xid_once = '" + s.XID + "' /* queue */", nil
	}
	return "SET treaty_xid_once = '" + s.XID + "'", nil
}

// Outside returns the scope of code that deliberately leaves this one.
func (s *Scope) Outside() *Scope {
	if s.XID == "" {
		return &Scope{enclosing: s.enclosing}
	}
	return &Scope{enclosing: s}
}

// outsideOf returns the transaction that waits for this outside code, which therefore must not wait for its rows.
func (s *Scope) outsideOf() string {
	outer := s.enclosing
	if outer == nil || CheckXID(outer.XID) != nil {
		return ""
	}
	outer.mutex.Lock()
	defer outer.mutex.Unlock()
	if outer.ended {
		return ""
	}
	return outer.XID
}

// nameEnclosing returns what follows the mark of outside code.
func (s *Scope) nameEnclosing() string {
	if xid := s.outsideOf(); xid != "" {
		return "; SET LOCAL treaty.outside_of = '" + xid + "'"
	}
	return ""
}

// Work is a write, local transaction, try or nested block that its scope waits for.
type Work struct {
	scope  *Scope
	state  string // such as "a try is still in flight"
	stream bool
	// optional work is waited for, but cannot fail the scope.
	optional bool
}

// Start adds work to the scope. It fails if the scope's block has ended.
func (s *Scope) Start(state string) (*Work, error) { return s.start(&Work{scope: s, state: state}) }

// StartWrite is Start for one statement.
func (s *Scope) StartWrite(state string) (*Work, error) {
	s.mutex.Lock()
	if s.Execution != nil {
		s.Execution.attempted = true
	}
	s.mutex.Unlock()
	return s.start(&Work{scope: s, state: state})
}

// StartStream is Start for the body of a callee's response.
func (s *Scope) StartStream(state string) (*Work, error) {
	return s.start(&Work{scope: s, state: state, stream: true})
}

// StartRead is StartStream for a response that the application may abandon.
func (s *Scope) StartRead(state string) (*Work, error) {
	return s.start(&Work{scope: s, state: state, stream: true, optional: true})
}

func (s *Scope) start(w *Work) (*Work, error) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.ended {
		return nil, s.errEnded()
	}
	if s.pending == nil {
		s.pending, s.progress = map[*Work]struct{}{}, make(chan struct{})
	}
	s.pending[w] = struct{}{}
	return w, nil
}

func (s *Scope) errEnded() error {
	if s.Execution != nil {
		return fmt.Errorf("%w: %s has responded, so it can add no more work to %s; wait for the work inside the handler, or run it with treaty.Outside(ctx)",
			ErrEnded, s.Execution.route, s.XID)
	}
	return fmt.Errorf("%w, so %s takes no more work; wait for the work inside the block, or run it with treaty.Outside(ctx)", ErrEnded, s.XID)
}

// Finish ends the work, once. It accepts a nil receiver.
func (w *Work) Finish(err error) {
	if w == nil {
		return
	}
	s := w.scope
	s.NoteError(err)
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if err != nil && !w.optional && s.closed && s.lost == nil {
		s.lost = fmt.Errorf("work that was still in flight has failed: %w", err)
	}
	if err != nil && w.optional && s.closed && s.Execution != nil {
		s.Execution.withheld = true
	}
	delete(s.pending, w)
	close(s.progress)
	s.progress = make(chan struct{})
}

// NoteError records a request's conflict, because the middleware sees only the handler's response.
// A block notes only the row: Retry sees its error. It accepts a nil receiver.
func (s *Scope) NoteError(err error) {
	if err == nil || s == nil || !IsConflict(err) && !isRefusal(err) {
		return
	} else if isNoWaitError(err) {
		s.noteBusy(err)
		return
	}
	if s.drop(err); !IsConflict(err) {
		return
	}
	if s.NoteRow(rowOf(err)); s.Kind == Request {
		s.Conflicted.Store(true)
	}
}

// Lose records a failure that the application cannot see.
func (s *Scope) Lose(err error) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.lost == nil {
		s.lost = err
	}
}

// Close records that the scope's code has reported success.
func (s *Scope) Close() {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.closed = true
}

// Settle closes the scope, waits for its work for at most limit, and fails if
// any is unfinished or lost. A block's scope ends in the same critical section,
// so that no work can start between the check and the commit.
func (s *Scope) Settle(limit time.Duration) error { return s.settle(limit, withStreams) }

// SettleLocal is Settle for the start of a streamed response. It ignores
// callees' streams, which that response may be relaying.
func (s *Scope) SettleLocal(limit time.Duration) error { return s.settle(limit, localWork) }

func (s *Scope) settle(limit time.Duration, counted workFilter) error {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.await(limit, counted)
	s.ended = s.ended || s.Kind == Block
	if s.calleeConflict {
		return ErrCalleeConflict
	} else if len(s.conflicts) > 0 {
		return ErrSwallowedConflict
	} else if s.lost != nil {
		return s.lost
	} else if s.dropped != nil {
		return s.dropped
	}
	if s.declined != nil && s.Execution == nil { // an execution's response passes, with its mark
		return s.declined
	}
	return s.unfinished(counted)
}

// await closes the scope, and waits for its work. The caller holds the mutex.
func (s *Scope) await(limit time.Duration, counted workFilter) {
	s.closed = true
	for deadline := time.Now().Add(limit); s.unfinished(counted|withOptional) != nil && s.lost == nil && time.Now().Before(deadline); {
		progress := s.progress
		s.mutex.Unlock()
		select {
		case <-progress:
		case <-time.After(time.Until(deadline)):
		}
		s.mutex.Lock()
	}
}

// workFilter selects pending work.
type workFilter int

const (
	localWork    workFilter = 0
	withStreams  workFilter = 1
	withOptional workFilter = 2
)

func (s *Scope) unfinished(counted workFilter) error {
	for w := range s.pending {
		if (counted&withStreams != 0 || !w.stream) && (counted&withOptional != 0 || !w.optional) {
			return errors.New(w.state)
		}
	}
	return nil
}

// AddCallback registers a callback. It fails if the scope's block has ended.
func (s *Scope) AddCallback(callback Callback) error {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.ended {
		return s.errEnded()
	}
	s.callbacks = append(s.callbacks, callback)
	return nil
}

// End ends a block's scope, and takes its callbacks.
func (s *Scope) End() (callbacks []Callback) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	callbacks, s.callbacks, s.ended = s.callbacks, nil, true
	return callbacks
}

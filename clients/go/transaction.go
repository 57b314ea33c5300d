package treaty

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
	"strings"
	"time"

	"treaty.invalid/treaty/internal/scope"
)

const (
	settleTime      = 2 * time.Second // a block's wait for unfinished work
	retryBackoffMax = 2 * time.Second
	undoPoll        = 250 * time.Millisecond
)

// Status is a transaction's status in the HTTP API, such as "Begin" or "Committed".
type Status string

// Committed reports whether commit is decided. Phase two may still be running.
func (s Status) Committed() bool { return strings.Contains(string(s), "Commit") }

// RolledBack reports whether rollback is decided. Phase two may still be running.
func (s Status) RolledBack() bool { return strings.Contains(string(s), "Rollback") }

// State says how far a transaction, message or saga has come.
type State struct {
	XID      string `json:"xid"`
	Status   Status `json:"status"`
	Finished bool   `json:"finished"` // nothing will change any more
	Hung     bool   `json:"hung"`     // it waits for an operator
}

// ending is a State with the HTTP API's member "ended", such as "given_up".
type ending struct {
	State
	Ended string
}

// TxOptions configures a global transaction.
type TxOptions struct {
	// BusinessKey is what operators search for, such as "order-4711". It need
	// not be unique. A block that joins a transaction ignores it.
	BusinessKey string
	// Timeout is the time after which the coordinator rolls an undecided
	// transaction back. The default is the coordinator's, one minute.
	Timeout time.Duration
	// Ordered makes phase two handle one branch at a time.
	Ordered bool
	// CommitWait is how long the block waits for phase two of a commit, at
	// most a minute. By default it returns once the decision is durable.
	CommitWait time.Duration
	// New makes the block begin an independent transaction even if its context is in one.
	New bool
}

// Transaction runs body in a global transaction, and commits if body returns nil.
//
// If body returns an error or panics, or ctx is cancelled by the time it
// returns, Transaction rolls back and passes that error or panic on; the
// [ErrUnknown] of one of its branches becomes [ErrRolledBack]. Otherwise a nil
// result means committed, [ErrRolledBack] means rolled back, and after
// [ErrCommitUnknown] you call [Client.Commit] with the error's XID to learn the
// outcome. Transaction never runs body twice.
//
// Before it commits, Transaction waits up to two seconds for writes, local
// transactions and tries that body left unfinished, and rolls back unless they
// succeed. Later writes with its context fail with [ErrEnded]. If a rollback
// needs an operator, the error also matches [ErrRollbackHung].
//
// It also rolls back unless it has the receipt of each call
// that has left work, and returns [ErrConflict] if body has ignored a callee's conflict.
// So it does after a statement's conflict, unless the same statement has succeeded since.
// A driver's error for a lock conflict becomes [ErrConflict], and that for a write after a
// rollback becomes [ErrRolledBack]. Both wrap body's error. One of the application's own type passes unchanged.
// A call that fails because a restart of the coordinator has lost the transaction also gives [ErrRolledBack].
//
// If ctx is in a global transaction already, body joins it: the block commits
// nothing, and a failure rolls the whole transaction back.
func (c *Client) Transaction(ctx context.Context, name string, body func(ctx context.Context) error) error {
	return c.TransactionWith(ctx, name, TxOptions{}, body)
}

// TransactionWith is [Client.Transaction] with options.
func (c *Client) TransactionWith(ctx context.Context, name string, options TxOptions, body func(ctx context.Context) error) error {
	outer := scope.Of(ctx)
	if outer.XID != "" && !options.New {
		if err := checkXID(outer.XID); err != nil {
			return err
		}
		work, err := outer.Start("a nested block is still in flight")
		if err != nil {
			return err
		}
		defer func() { work.Finish(err) }()
		err = c.runBlock(scope.With(ctx, outer), nil, options, body)
		return err
	}
	xid, err := c.Begin(ctx, name, options)
	if err != nil {
		return err
	}
	block := &scope.Scope{XID: xid, Kind: scope.Block, NoReceipts: c.noReceipts}
	return c.runBlock(scope.With(ctx, block), outer.BeginBlock(), options, body)
}

// runBlock runs body in the transaction of ctx. Only the block that began it commits,
// and has an endBlock, which runs between the decision and the callbacks.
func (c *Client) runBlock(ctx context.Context, endBlock func(), options TxOptions, body func(ctx context.Context) error) (err error) {
	s, began := scope.Of(ctx), endBlock != nil
	xid := s.XID

	// A deferred rollback also covers runtime.Goexit, and leaves a panic its stack.
	why := "the block panicked"
	defer func() {
		var callbacks []scope.Callback
		if began {
			callbacks = s.End()
		}
		wraps := began && why != ""
		if wraps {
			err = c.explainRefusal(xid, err)
		}
		isHung := why != "" && c.abandon(ctx, why).Hung
		if wraps {
			err = c.explainConflict(s, err)
		}
		if isHung && !errors.Is(err, ErrRollbackHung) {
			err = &hungError{xid, "the rollback is hung", err}
		}
		if began {
			endBlock()
		}
		for _, callback := range callbacks {
			if callback.OnCommit && why == "" && err == nil || !callback.OnCommit && why != "" {
				c.runCallback(ctx, callback)
			}
		}
	}()
	if err = body(scope.WithCoordinator(ctx, hookClient{c})); err == nil {
		err = ctx.Err()
	}
	if err != nil {
		// The history shows the type alone, because the text may hold private data.
		why = fmt.Sprintf("the block returned %T", err)
		if e, ok := errors.AsType[*Error](err); ok && began && e.Kind == ErrUnknown && e.XID == xid && e.Op != "commit" {
			// Whatever became of that branch, this transaction will never commit.
			return &Error{Kind: ErrRolledBack, Op: "transaction", XID: xid, Detail: err.Error(), Err: e.Err}
		}
		return err
	}
	if began && !s.Failed.Load() {
		if unfinished := s.Settle(settleTime); unfinished == scope.ErrCalleeConflict || unfinished == scope.ErrSwallowedConflict {
			why = unfinished.Error()
			return &Error{Kind: ErrConflict, Op: "commit", XID: xid, Code: "lock_conflict", Detail: why + ", and its error was ignored; run the transaction again"}
		} else if errors.Is(unfinished, scope.ErrDeclined) {
			why = "a callee has declined"
			return &Error{Kind: ErrRolledBack, Op: "commit", XID: xid, Detail: unfinished.Error()}
		} else if unfinished != nil {
			why = "the block's work was unfinished"
			failure := &Error{Kind: ErrRolledBack, Op: "commit", XID: xid, Detail: unfinished.Error() + "; finish all work inside the block"}
			if IsConflict(unfinished) { // any other cause, such as an ErrUnknown, would blur the outcome
				failure.Err = ErrConflict
			}
			return failure
		}
	}
	if s.Failed.Load() {
		why = "a part of the block failed"
		return &Error{Kind: ErrRolledBack, Op: "commit", XID: xid, Detail: why + ", and its error was ignored"}
	}
	why = ""
	if !began {
		return nil
	}
	err = c.commit(ctx, xid, options.CommitWait, s.Keys())
	// After ErrRolledBack, the rollback request finds out whether phase two is hung.
	if errors.Is(err, ErrRolledBack) || errors.Is(err, ErrRejected) || errors.Is(err, ErrUnavailable) && ctx.Err() != nil {
		why = "the commit was rejected or cancelled"
	}
	return err
}

// abandon rolls back the transaction of ctx, even if ctx is cancelled.
func (c *Client) abandon(ctx context.Context, why string) State {
	s := scope.Of(ctx)
	s.Failed.Store(true)
	state := c.cleanup(rollbackRequest(s.XID, why), "an undecided transaction rolls back at its timeout")
	s.Undone.Store(state.Finished && state.Ended == "")
	if state.Status == "" {
		s.Lose(errors.New(why + ", and the rollback request failed"))
	} else if state.Hung {
		logf(c.errorLog, "treaty: the rollback of %s is hung; see `treaty tx show %[1]s`", s.XID)
	}
	return state.State
}

// AfterCommit registers a side effect, such as a mail, that runs once the block
// that began the transaction of ctx has committed. Callbacks run in order before
// that block returns, outside any transaction; their errors and panics are only
// logged. None runs if the outcome is unknown or the process dies, so use
// [Client.Send] for effects that must happen.
//
// AfterCommit fails unless ctx derives from that block, and the block is running.
func AfterCommit(ctx context.Context, callback func(ctx context.Context) error) error {
	return addCallback(ctx, scope.Callback{OnCommit: true, Run: callback})
}

// AfterRollback is like [AfterCommit], for a rollback.
func AfterRollback(ctx context.Context, callback func(ctx context.Context) error) error {
	return addCallback(ctx, scope.Callback{Run: callback})
}

func addCallback(ctx context.Context, callback scope.Callback) error {
	s := scope.Of(ctx)
	if s.XID == "" {
		return ErrNoTransaction
	} else if s.Kind != scope.Block {
		return fmt.Errorf("treaty: this context only joined %s and never learns its outcome; use Client.Send instead of a callback", s.XID)
	}
	return s.AddCallback(callback)
}

// runCallback hides a failure from the block's caller, who would take it for the outcome.
func (c *Client) runCallback(ctx context.Context, callback scope.Callback) {
	defer func() {
		if cause := recover(); cause != nil {
			logf(c.errorLog, "treaty: a callback of %s panicked: %v\n%s", XID(ctx), cause, debug.Stack())
		}
	}()
	if err := callback.Run(Outside(context.WithoutCancel(ctx))); err != nil {
		logf(c.errorLog, "treaty: a callback of %s failed: %v", XID(ctx), err)
	}
}

// RetryOptions configures [Client.RetryWith].
type RetryOptions struct {
	TxOptions
	// Attempts limits the number of transactions. The default is 10.
	Attempts int
}

// Retry is like [Client.Transaction], but after a lock conflict (see
// [IsConflict]) it runs body again in a new transaction, with exponential
// backoff. So it does after any failure of a block whose callee has reported a
// conflict. It never retries after an
// unknown outcome, or if the block only joined a transaction. A
// statement's conflict counts even if body ignores or replaces its error.
// It makes at most 10 attempts; [Client.RetryWith] takes another limit.
//
// An attempt starts once the last one's AT branches are undone. If they hang or
// outlast its timeout, Retry returns that attempt's error with the reason, and
// that also matches [ErrRollbackHung].
//
// An attempt waits only briefly for a held row, and the
// next one first queues for that row at the coordinator. That time counts towards its timeout.
func (c *Client) Retry(ctx context.Context, name string, body func(ctx context.Context) error) error {
	return c.RetryWith(ctx, name, RetryOptions{}, body)
}

// RetryWith is [Client.Retry] with options.
func (c *Client) RetryWith(ctx context.Context, name string, options RetryOptions, body func(ctx context.Context) error) error {
	attempts, turns := options.Attempts, queue{client: c}
	if XID(ctx) != "" && !options.New || scope.InTestMode() {
		attempts = 1
	} else if attempts == 0 {
		attempts = 10
	}
	var conflict error
	for backoff := backoffFirst; ; {
		var block *scope.Scope
		var noTurn *queueError
		err := c.TransactionWith(ctx, name, options.TxOptions, func(ctx context.Context) error {
			block = scope.Of(ctx)
			if noTurn = turns.takeTurn(ctx, block, attempts <= 1); noTurn != nil {
				return noTurn
			}
			return body(ctx)
		})
		if noTurn == nil {
			if again, final := c.mayRetry(ctx, block, err, attempts); !again {
				return final
			}
			if attempts, conflict = attempts-1, err; turns.noteConflict(block, err) && ctx.Err() == nil {
				continue
			}
		} else if noTurn.timedOut {
			return fmt.Errorf("%w (%v)", conflict, noTurn)
		}
		if !sleep(ctx, jitter(backoff)) {
			return conflict
		}
		backoff = min(2*backoff, retryBackoffMax)
	}
}

// mayRetry reports whether another attempt may follow one that ended with err, once that is undone.
// Otherwise it returns Retry's result. block is nil if the attempt's transaction did not begin.
func (c *Client) mayRetry(ctx context.Context, block *scope.Scope, err error, attempts int) (again bool, final error) {
	rolledBack := err != nil && block != nil && block.Failed.Load()
	conflicted := IsConflict(err) || rolledBack && (block.HasNotedConflict() || block.Conflicted.Load())
	if attempts <= 1 || !conflicted || errors.Is(err, ErrUnknown) || errors.Is(err, ErrRollbackHung) {
		return false, err
	}
	if block != nil && !block.Undone.Load() {
		if why := c.awaitUndo(ctx, block.XID); ctx.Err() != nil {
			return false, err
		} else if why != "" {
			why = fmt.Sprintf("retry gave up, because the rollback of %s %s", block.XID, why)
			logf(c.errorLog, "treaty: %s; some of its changes may remain, see `treaty tx show %s`", why, block.XID)
			return false, &hungError{block.XID, why, err}
		}
	}
	return true, nil
}

// awaitUndo waits until the AT branches are undone, or returns why it stopped waiting.
// An attempt that started sooner would see rows that the undo then takes away.
func (c *Client) awaitUndo(ctx context.Context, xid string) string {
	for {
		var found struct {
			ending
			AgeMS     int64 `json:"age_ms"`
			TimeoutMS int64 `json:"timeout_ms"`
			Branches  []struct {
				Mode, Status string
				GivenUp      bool `json:"given_up"`
			}
		}
		err := c.do(ctx, stateRequest(xid), &found)
		if err == nil && found.Status == "Begin" { // the block's rollback request was lost
			if err = c.Rollback(ctx, xid, ""); err == nil {
				err = c.do(ctx, stateRequest(xid), &found)
			}
		}
		if e, ok := errors.AsType[*Error](err); ok && e.Code == "transaction_not_found" {
			return "" // a transaction without a record has no undo to come
		} else if err != nil {
			return fmt.Sprintf("is in an unknown state (%v)", err)
		}
		undone, overruled := true, found.Status.Committed() || found.Ended == "deleted"
		for _, b := range found.Branches {
			if b.Mode == "AT" {
				undone = undone && (b.Status == "PhaseTwo_Rollbacked" || b.Status == "PhaseOne_Failed" || b.Status == "PhaseOne_RDONLY")
				overruled = overruled || b.GivenUp
			}
		}
		switch {
		case found.Hung:
			return "is hung"
		case overruled:
			return "was overruled"
		case found.Finished || undone:
			return ""
		case found.AgeMS > found.TimeoutMS:
			return "has outlasted the transaction's timeout"
		case !sleep(ctx, undoPoll):
			return "was still running when the context ended"
		}
	}
}

// Begin begins a global transaction and returns its xid, for [WithXID].
// Prefer [Client.Transaction], which always ends the transaction.
func (c *Client) Begin(ctx context.Context, name string, options TxOptions) (xid string, err error) {
	if s := scope.Of(ctx); !options.New || s.BehindBarrier || s.IsReadOnly() {
		if err := s.RefuseLocalWork("a transaction"); err != nil {
			return "", err
		}
	}
	var state State
	// An orphan that a lost attempt began is empty, and times out.
	err = c.do(ctx, request{op: "begin", path: "transactions", key: keyOrRandom(""), harmless: true, body: object{
		"name":         name,
		"business_key": optional(options.BusinessKey),
		"application":  optional(c.application),
		"timeout_ms":   optional(milliseconds(options.Timeout)),
		"ordered":      optional(options.Ordered),
	}}, &state)
	return state.XID, err
}

// Commit commits a global transaction, and waits for phase two for at most wait.
// It is safe to repeat, and a repeat reports the outcome of the first call.
// Repeat it promptly after [ErrCommitUnknown], because the coordinator forgets outcomes.
func (c *Client) Commit(ctx context.Context, xid string, wait time.Duration) error {
	err := c.commit(ctx, xid, wait, nil)
	if e, ok := errors.AsType[*Error](err); ok && e.Kind == ErrUnavailable {
		e.Kind = ErrUnknown // an earlier call may have committed it
	}
	return err
}

// commit presents the keys of the block's receipts.
func (c *Client) commit(ctx context.Context, xid string, wait time.Duration, keys []string) error {
	body := object{"wait_ms": milliseconds(wait)}
	if len(keys) > 0 {
		body["receipts"] = keys
	}
	err := c.do(ctx, request{op: "commit", path: "transactions/{xid}/commit", xid: xid, wait: wait, body: body}, nil)
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return err
	}
	switch {
	case e.HTTPStatus == http.StatusNotFound || e.HTTPStatus == http.StatusGone:
		e.Kind = ErrUnknown // the record of a committed transaction expires, too
	case e.Code == "wrong_state" && e.Status == "Begin":
		// An XA branch has failed its phase one, so the transaction cannot commit.
		// A running saga gets the same answer, and must be left alone.
		var found struct{ Kind string }
		if c.do(ctx, stateRequest(xid), &found) == nil && found.Kind == "plain" {
			c.abandon(WithXID(ctx, xid), "a branch failed")
			e.Kind = ErrRolledBack
		}
	}
	return e
}

// Rollback rolls a global transaction back, and waits for phase two for at most
// three seconds. why goes into the transaction's history. It is safe to repeat.
func (c *Client) Rollback(ctx context.Context, xid, why string) error {
	return c.do(ctx, rollbackRequest(xid, why), nil)
}

func rollbackRequest(xid, why string) request {
	const wait = 3 * time.Second
	return request{op: "rollback", path: "transactions/{xid}/rollback", xid: xid, wait: wait,
		body: object{"why": optional(why), "wait_ms": milliseconds(wait)}}
}

// State returns the state of a transaction, message or saga. An error with the
// code "transaction_not_found" does not mean a rollback: records expire.
func (c *Client) State(ctx context.Context, xid string) (state State, err error) {
	err = c.do(ctx, stateRequest(xid), &state)
	return state, err
}

func stateRequest(xid string) request {
	return request{op: "status", path: "transactions/{xid}", xid: xid, harmless: true}
}

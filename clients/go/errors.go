package treaty

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"treaty.invalid/treaty/internal/scope"
)

// The kinds of an [Error]. Test for them with [errors.Is].
var (
	// ErrRolledBack means that the transaction or message did not commit and
	// never will. It is safe to start again.
	ErrRolledBack = scope.ErrRolledBack
	// ErrUnknown means that the request may have been applied. Do not start the
	// operation again; each method says how to learn the outcome.
	ErrUnknown = errors.New("outcome unknown")
	// ErrUnavailable means that no coordinator took the request, so it had no effect.
	ErrUnavailable = errors.New("coordinator unavailable")
	// ErrConflict means that another transaction holds a global lock.
	// Roll back and start again.
	ErrConflict = scope.ErrConflict
	// ErrRejected means that the request is invalid or not allowed.
	// Repeating it does not help.
	ErrRejected = errors.New("rejected")
	// ErrRefused means that a participant refused a try.
	ErrRefused = errors.New("refused")
)

// ErrCommitUnknown is the [ErrUnknown] of a commit. Only after this error is it
// right to call [Client.Commit] again: the ErrUnknown of a try also names a
// transaction, which must not commit.
var ErrCommitUnknown = errors.New("outcome of the commit unknown")

// ErrRollbackHung marks a block's error if the rollback waits for an operator,
// for example because of a dirty row, or if [Client.Retry] gave up waiting for
// it. Some of the block's writes are still in place, so do not start again. The
// error still wraps its cause.
var ErrRollbackHung = errors.New("rollback hung")

type hungError struct {
	xid, why string
	cause    error
}

func (e *hungError) Is(target error) bool { return target == ErrRollbackHung }
func (e *hungError) Unwrap() error        { return e.cause }
func (e *hungError) Error() string {
	return fmt.Sprintf("%v (%s; see `treaty tx show %s`)", e.cause, e.why, e.xid)
}

// IsConflict reports whether err is or wraps a lock conflict: [ErrConflict],
// SQLSTATE 40001 or 40P01, the 55P03 of NOWAIT for an undecided row, or MySQL's error 1213 or 1205.
func IsConflict(err error) bool { return scope.IsConflict(err) }

// Errors of the caller, for which nothing is sent.
var (
	// ErrInvalidXID reports a malformed xid.
	ErrInvalidXID = scope.ErrInvalidXID
	// ErrEnded reports a write, branch or nested block whose context outlived its block.
	ErrEnded = scope.ErrEnded
	// ErrNoTransaction reports a branch whose context is in no global transaction.
	ErrNoTransaction = errors.New("treaty: the context is in no global transaction")
)

// Error describes a failed request to the coordinator or to a participant.
type Error struct {
	Kind       error  // ErrRolledBack, ErrUnknown, ErrUnavailable, ErrConflict, ErrRejected or ErrRefused
	Op         string // the request, such as "commit"
	XID        string // the transaction, if known
	Key        string // the idempotency key or business key that makes a repeat safe
	HTTPStatus int    // of the last response, or 0
	Code       string // the HTTP API's error code, or the name of a participant's refusal
	Detail     string // for people; do not match on it
	Status     Status // of the transaction, if known
	Err        error  // the cause, such as a network or context error
}

func (e *Error) Error() string {
	text := "treaty: " + e.Op
	if e.XID != "" {
		text += " of " + e.XID
	} else if e.Key != "" && e.Kind == ErrUnknown {
		text += fmt.Sprintf(" with key %q", e.Key)
	}
	text += fmt.Sprint(": ", e.Kind)
	if e.HTTPStatus != 0 {
		text += strings.TrimSuffix(fmt.Sprintf(": HTTP %d %s", e.HTTPStatus, e.Code), " ")
	}
	if e.Detail != "" {
		text += ": " + e.Detail
	}
	if e.Err != nil {
		text += ": " + e.Err.Error()
	}
	return text
}

// Is reports whether target is the error's kind, or [ErrCommitUnknown] where that applies.
func (e *Error) Is(target error) bool {
	return target == e.Kind || target == ErrCommitUnknown && e.Kind == ErrUnknown && e.Op == "commit"
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// Refusal is the error with which a participant's handler refuses for good, as
// for a balance that is too low. The caller receives 409 and both fields.
type Refusal struct {
	Name    string `json:"error"` // for programs, and for a saga's Catch and Retry
	Message string `json:"message"`
}

// Refuse returns a [Refusal]. Refuse only a try or an action: once the
// transaction is decided, the other operations have to succeed.
func Refuse(name, message string) error { return &Refusal{name, message} }

func (r *Refusal) Error() string { return "refused: " + r.Name + ": " + r.Message }

// Is compares by value, so that a sentinel also matches the copy that a saga's
// journal replays. A target without a message matches any message.
func (r *Refusal) Is(target error) bool {
	t, ok := target.(*Refusal)
	return ok && t != nil && r.Name == t.Name && (t.Message == "" || r.Message == t.Message)
}

// statusTime bounds the request that decides how a block reports a driver's error.
const statusTime = 2 * time.Second

// wrapperPackages have errors that only add a text or a stack to the one that they wrap.
var wrapperPackages = []string{
	"github.com/pkg/errors", "github.com/friendsofgo/errors",
	"github.com/jackc/", "gorm.io/", "entgo.io/", "github.com/uptrace/bun",
}

// passesOn reports whether err is an error that matches, as a driver, an ORM or fmt.Errorf passes it on.
// An error of the application's own type is not, and neither is one that wraps several.
func passesOn(err error, matches func(err error, typeName string) bool) bool {
	for ; err != nil; err = errors.Unwrap(err) {
		kind := reflect.TypeOf(err)
		if kind.Kind() == reflect.Pointer {
			kind = kind.Elem()
		}
		if matches(err, kind.Name()) {
			return true
		}
		isWrapper := kind.PkgPath() == "fmt"
		for _, prefix := range wrapperPackages {
			isWrapper = isWrapper || strings.HasPrefix(kind.PkgPath(), prefix)
		}
		if !isWrapper {
			break
		}
	}
	return false
}

// isDriverError reports whether err passes on a database server's error.
func isDriverError(err error) bool {
	return passesOn(err, func(err error, typeName string) bool {
		switch err.(type) {
		case interface{ SQLState() string }, interface{ Field(byte) string }:
			return true
		}
		return typeName == "MySQLError"
	})
}

// lostDetail is for a block that has sent no commit. A begin is not stored before the first branch, so a crash can lose it.
const lostDetail = "the coordinator has no record of it, as after a restart; begin a new transaction"

// hasNoRecord reports whether err passes on the coordinator's answer that it does not know xid.
func hasNoRecord(err error, xid string) bool {
	return passesOn(err, func(err error, _ string) bool {
		e, ok := err.(*Error)
		return ok && e.Kind == ErrRejected && e.XID == xid && (e.Code == "transaction_not_found" || e.Code == "other_life")
	})
}

// explainRefusal returns ErrRolledBack for a driver's error if a rollback has caused it, or if the coordinator has
// lost the transaction, and otherwise err. Call it before the block's own rollback, because the same SQLSTATE has other meanings.
func (c *Client) explainRefusal(xid string, err error) error {
	if !isDriverError(err) {
		if hasNoRecord(err, xid) { // it does not wrap err, or it would also match ErrRejected
			return &Error{Kind: ErrRolledBack, Op: "transaction", XID: xid, Detail: lostDetail + ": " + err.Error()}
		}
		return err
	}
	if !scope.MayMeanRollback(err) {
		return err
	}
	status, unread := c.statusOf(xid)
	if hasNoRecord(unread, xid) {
		return &Error{Kind: ErrRolledBack, Op: "transaction", XID: xid, Detail: lostDetail, Err: err}
	} else if !status.RolledBack() {
		return err
	}
	fate := "it was rolled back"
	if strings.HasPrefix(string(status), "Timeout") {
		fate = "it timed out, and was rolled back"
	}
	detail := fate + " before its function ended, so a statement was refused; begin a new transaction"
	return &Error{Kind: ErrRolledBack, Op: "transaction", XID: xid, Status: status, Detail: detail, Err: err}
}

// explainConflict returns ErrConflict for a driver's lock conflict, and otherwise err. Call it after the block's rollback.
func (c *Client) explainConflict(block *scope.Scope, err error) error {
	if !isDriverError(err) || !IsConflict(err) {
		return err
	}
	if !block.Undone.Load() {
		// A repeat would apply the work twice if other code has committed the xid.
		if status, _ := c.statusOf(block.XID); status.Committed() {
			return err
		}
	}
	return &Error{Kind: ErrConflict, Op: "transaction", XID: block.XID, Code: "lock_conflict", Detail: "run the transaction again", Err: err}
}

// statusOf returns "" and the reason if the coordinator does not tell.
func (c *Client) statusOf(xid string) (Status, error) {
	ctx, cancel := context.WithTimeout(context.Background(), statusTime)
	defer cancel()
	state, err := c.State(ctx, xid)
	return state.Status, err
}

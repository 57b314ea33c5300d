package treaty

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"treaty.invalid/treaty/internal/scope"
)

// Database gives a [Barrier] local transactions of type T. The packages
// treatysql and treatypgx implement it.
type Database[T any] interface {
	Begin(ctx context.Context) (T, error)
	// Commit must fail if the database rolls back instead.
	Commit(ctx context.Context, tx T) error
	// Rollback must do no harm after Commit.
	Rollback(ctx context.Context, tx T) error
	// Exec returns the number of rows that the statement changed.
	Exec(ctx context.Context, tx T, query string, args ...any) (int64, error)
	// QueryString returns the only value of the only row.
	QueryString(ctx context.Context, tx T, query string, args ...any) (string, error)
}

// Barrier makes a participant's operations idempotent, with a table in the
// database that they write to. It also records which messages were committed.
// T is the driver's transaction type. Set the fields before the first use.
type Barrier[T any] struct {
	// Table is "name" or "schema.name". The default is "barrier".
	Table string
	// ErrorLog receives the errors that the handlers answer with 500, and warnings.
	// The default is the log package's standard logger.
	ErrorLog *log.Logger

	db      Database[T]
	dialect Dialect
	results *resultTable
}

// NewBarrier returns a barrier for a driver that has no package of its own.
// See treatysql.NewBarrier and treatypgx.NewBarrier.
func NewBarrier[T any](db Database[T], dialect Dialect) *Barrier[T] {
	return &Barrier[T]{db: db, dialect: dialect, results: new(resultTable)}
}

// CreateTable creates the barrier table and its result table unless they exist.
// A failure to create the result table is only logged.
func (b *Barrier[T]) CreateTable(ctx context.Context) error {
	statements, err := b.dialect.barrierSQL(b.Table)
	if err != nil {
		return err
	}
	if err := b.createIfMissing(ctx, statements.table, statements.create); err != nil {
		return fmt.Errorf("treaty: creating the barrier table: %w", err)
	}
	if err := b.createIfMissing(ctx, statements.results.table, statements.results.create); err != nil {
		logf(b.ErrorLog, "treaty: cannot create the table %s: %v", statements.results.table, err)
	}
	return nil
}

// createIfMissing looks in the catalog first. DDL for an existing table would wait
// for open work, and block all other work meanwhile.
func (b *Barrier[T]) createIfMissing(ctx context.Context, table string, statements []string) error {
	var exists string
	err := b.transact(ctx, func(ctx context.Context, tx local[T]) (err error) {
		exists, err = b.db.QueryString(ctx, tx.tx, b.dialect.existsSQL(table))
		return err
	})
	if err != nil || exists == "yes" {
		return err
	}
	return b.runDDL(ctx, statements)
}

func (b *Barrier[T]) runDDL(ctx context.Context, statements []string) error {
	create := func(ctx context.Context, tx local[T]) error {
		for _, statement := range statements {
			if _, err := b.db.Exec(ctx, tx.tx, statement); err != nil {
				return err
			}
		}
		return nil
	}
	// PostgreSQL's IF NOT EXISTS fails if another session creates the table at the same time.
	if b.transact(ctx, create) == nil {
		return nil
	}
	return b.transact(ctx, create)
}

const purgeRowsMax = 10000

// Purge deletes at most 10,000 barrier rows that are older than age, and as many
// results. It returns the number of barrier rows.
// An operation can run again once its row is gone, so keep rows for
// longer than any call can arrive: a week is reasonable, an hour is not.
// Repeat it until it returns 0, or schedule "treaty database purge":
//
//	for {
//		if n, err := barrier.Purge(ctx, age); n == 0 || err != nil {
//			return err
//		}
//	}
func (b *Barrier[T]) Purge(ctx context.Context, age time.Duration) (deleted int64, err error) {
	if age < time.Second {
		return 0, fmt.Errorf("treaty: purging the barrier table: the age %v is less than a second", age)
	}
	err = b.transact(ctx, func(ctx context.Context, tx local[T]) (err error) {
		deleted, err = b.db.Exec(ctx, tx.tx, fmt.Sprintf(tx.sql.purge, int64(age/time.Second), purgeRowsMax))
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("treaty: purging the barrier table: %w", err)
	}
	err = b.transact(ctx, func(ctx context.Context, tx local[T]) error {
		state, err := b.db.QueryString(ctx, tx.tx, tx.sql.results.state)
		if err == nil && state != "missing" {
			_, err = b.db.Exec(ctx, tx.tx, fmt.Sprintf(tx.sql.results.purge, int64(age/time.Second), purgeRowsMax))
		}
		return err
	})
	if err != nil {
		logf(b.ErrorLog, "treaty: cannot purge the barrier's result table: %v", err)
	}
	return deleted, nil
}

// local is an open local transaction.
type local[T any] struct {
	db  Database[T]
	sql *barrierSQL
	tx  T

	pending *pendingRow[T]
	results *resultTable
	scopes  [2]*scope.Scope // of the statements in tx, and of those on other connections
}

// transact is guard for the barrier's own statements alone.
func (b *Barrier[T]) transact(ctx context.Context, work func(context.Context, local[T]) error) error {
	return b.guard(ctx, "", work)
}

// guard runs the work of a call for gid in a local transaction, and commits unless it fails. The
// context is in no global transaction, or AT mode would undo the barrier's rows
// and the work a second time.
func (b *Barrier[T]) guard(ctx context.Context, gid string, work func(context.Context, local[T]) error) (err error) {
	statements, err := b.dialect.barrierSQL(b.Table)
	if err != nil {
		return err
	}
	// Statements in tx keep the scope of its Begin, so only other connections see the second one.
	own, behind := scope.Of(ctx).Outside(), &scope.Scope{BehindBarrier: true, BarrierGID: gid}
	if gid != "" && scope.Of(ctx).XID != "" {
		own = new(scope.Scope) // a proxy would take the xid of the request's header for the call's own
	}
	own.BarrierGID = gid
	ctx = scope.With(ctx, own)
	tx, err := b.db.Begin(ctx)
	if err != nil {
		return fmt.Errorf("treaty: beginning the local transaction: %w", err)
	}
	var a pendingRow[T]
	defer func() {
		if a.store != nil && b.storeLate(ctx, a) {
			return
		}
		if a.checkPartial && a.rowID != "" && b.markIfPartial(ctx, a) {
			err = fmt.Errorf("%w (cause: %v)", partialError(a.call), err)
		}
	}()
	defer b.db.Rollback(ctx, tx)
	l := local[T]{b.db, statements, tx, &a, b.results, [2]*scope.Scope{own, behind}}
	if err := l.checkConflicts(work(scope.With(ctx, behind), l)); err != nil {
		return err
	}
	a.checkPartial = false
	return b.db.Commit(ctx, tx)
}

// checkConflicts takes the work's result. After a swallowed lock conflict it returns a conflict,
// also in place of a refusal, so that the call repeats.
func (l local[T]) checkConflicts(err error) error {
	_, refuses := errors.AsType[*Refusal](err)
	switch {
	case !l.scopes[0].HasNotedConflict() && !l.scopes[1].HasNotedConflict() || errors.Is(err, errInProgress):
		return err
	case err == nil:
		return fmt.Errorf("treaty: %w, and the work has ignored it", scope.ErrSwallowedConflict)
	case refuses:
		return fmt.Errorf("treaty: %w, so this refusal does not count: %v", scope.ErrSwallowedConflict, err)
	case IsConflict(err):
		return err
	}
	return fmt.Errorf("%w (%w)", err, scope.ErrSwallowedConflict)
}

// insert reports whether it inserted the row. If another open transaction has
// inserted it, the unique index makes it wait for that transaction's end.
func (l local[T]) insert(ctx context.Context, c *Call, op, reason string) (bool, error) {
	inserted, id, err := l.insertRow(ctx, c.transType, c.XID, c.BranchID, op, reason)
	if err != nil {
		return false, fmt.Errorf("treaty: inserting the barrier row of %s: %w", c.XID, err)
	}
	if inserted && op == c.Op && reason == op {
		*l.pending = pendingRow[T]{call: c, rowID: id, checkPartial: true}
	}
	return inserted, nil
}

// reason returns the operation that inserted the call's row.
func (l local[T]) reason(ctx context.Context, c *Call) (string, error) {
	reason, err := l.db.QueryString(ctx, l.tx, l.sql.reason, c.XID, c.BranchID, c.Op)
	if err != nil {
		return "", fmt.Errorf("treaty: reading the barrier row of %s: %w", c.XID, err)
	}
	if reason == "partial" {
		return "", partialError(c)
	}
	return reason, nil
}

// confirmIntact fails if the work has ignored an SQL error that ended the
// transaction, such as a deadlock on MySQL. COMMIT would succeed and store nothing.
// A rollback fence or a duplicate may have taken the row's place.
func (l local[T]) confirmIntact(ctx context.Context, c *Call) error {
	if err := l.checkConflicts(nil); err != nil {
		return err
	}
	ownID := l.pending.rowID
	if c.Op != "msg" { // a sender has no retry that could find its work done
		l.pending.checkPartial = false
	}
	hasID := ownID != "" && ownID != "0"
	if hasID {
		id, err := l.db.QueryString(ctx, l.tx, l.sql.id, c.XID, c.BranchID, c.Op)
		if scope.SQLState(err) == "25P02" { // in_failed_sql_transaction: the work has failed after all
			l.pending.checkPartial = true
		}
		if err != nil {
			return fmt.Errorf("treaty: reading the barrier row of %s: %w (did the work ignore an SQL error?)", c.XID, err)
		}
		if id == ownID {
			return nil
		}
	}
	reason, err := l.reason(ctx, c)
	if err != nil {
		return fmt.Errorf("%w (did the work ignore an SQL error?)", err)
	}
	if reason != c.Op || hasID {
		return diagnose("Internal", "treaty: the local transaction of %s was rolled back in the middle of its work", c.XID)
	}
	return nil
}

type verdict int

const (
	verdictRun       verdict = iota + 1
	verdictDuplicate         // the operation ran before
	verdictEmpty             // there is nothing to undo; the commit stores the rollback fence
	verdictSuspended         // the operation arrives after the branch has ended the other way; roll back
	verdictUntried           // a confirm without its try; roll back
)

var undoes = map[string]string{"cancel": "try", "compensate": "action"}

func ownRows(c *Call) []*Call {
	if c.Op == "confirm" {
		// A confirm also takes the cancel's row, so that only one of the two can run.
		return []*Call{{XID: c.XID, BranchID: c.BranchID, Op: "cancel"}, c}
	}
	return []*Call{c}
}

var errInProgress = errors.New("an earlier call for this branch is still running")

// workKey is the same for calls that never run together. A compensation would only wait for its action.
func workKey(c *Call) string {
	op := c.Op
	if op == "compensate" {
		op = "action"
	}
	return c.XID + " " + c.BranchID + " " + op
}

// claim runs insert, which inserts barrier rows. It returns errInProgress instead
// of waiting for another process's row.
func (l local[T]) claim(ctx context.Context, c *Call, insert func() error) error {
	if l.sql.claim != "" {
		state, err := l.db.QueryString(ctx, l.tx, l.sql.claim, workKey(c))
		if err != nil {
			return fmt.Errorf("treaty: locking the branch of %s: %w", c.XID, err)
		}
		if state == "busy" {
			return errInProgress
		}
	}
	if l.sql.shortenLockWait == "" {
		return insert()
	}
	if _, err := l.db.Exec(ctx, l.tx, l.sql.shortenLockWait); err != nil {
		return fmt.Errorf("treaty: locking the branch of %s: %w", c.XID, err)
	}
	err := insert()
	if _, restoreErr := l.db.Exec(ctx, l.tx, l.sql.restoreLockWait); err == nil && restoreErr != nil {
		return fmt.Errorf("treaty: locking the branch of %s: %w", c.XID, restoreErr)
	}
	if IsConflict(err) {
		return errInProgress
	}
	return err
}

// enterAlone is enter for a call that its caller repeats after errInProgress.
func (l local[T]) enterAlone(ctx context.Context, c *Call) (v verdict, err error) {
	if l.sql.enter != nil {
		return l.enterAtOnce(ctx, c)
	}
	err = l.claim(ctx, c, func() (err error) {
		v, err = l.enter(ctx, c)
		return err
	})
	if err != nil {
		return 0, err
	}
	return v, nil
}

// enterAtOnce is claim and enter in one round trip.
func (l local[T]) enterAtOnce(ctx context.Context, c *Call) (verdict, error) {
	query := l.sql.enter[c.Op]
	if c.Op == "confirm" && c.requireTry {
		query = l.sql.enter[triedConfirm]
	}
	result, err := l.db.QueryString(ctx, l.tx, query, workKey(c), c.transType, c.XID, c.BranchID, c.Op)
	if err != nil {
		return 0, fmt.Errorf("treaty: inserting the barrier row of %s: %w", c.XID, err)
	}
	switch result {
	case "busy":
		return 0, errInProgress
	case "untried":
		return verdictUntried, nil
	case "empty":
		return verdictEmpty, nil
	case c.Op, "cancel":
		return l.verdictOfTaken(ctx, c, result) // the insert's own snapshot may lack that row
	}
	*l.pending = pendingRow[T]{call: c, rowID: result, checkPartial: true}
	return verdictRun, nil
}

// verdictOfTaken judges a call that could not insert its row for op.
func (l local[T]) verdictOfTaken(ctx context.Context, c *Call, op string) (verdict, error) {
	if reason, err := l.reason(ctx, &Call{XID: c.XID, BranchID: c.BranchID, Op: op}); err != nil {
		return 0, err
	} else if reason == c.Op {
		return verdictDuplicate, nil
	}
	return verdictSuspended, nil
}

// enter is the algorithm of docs/reference/barrier.md.
func (l local[T]) enter(ctx context.Context, c *Call) (verdict, error) {
	origin, fenceLast := undoes[c.Op], l.sql.count != ""
	var fenced bool
	var err error
	if origin != "" && !fenceLast {
		if fenced, err = l.fence(ctx, c, origin); err != nil {
			return 0, err
		}
	}
	for _, row := range ownRows(c) {
		if first, err := l.insert(ctx, c, row.Op, c.Op); err != nil {
			return 0, err
		} else if first {
			continue
		}
		return l.verdictOfTaken(ctx, c, row.Op)
	}
	// On MySQL the own row bounds the gap that fence locks, which avoids deadlocks.
	if origin != "" && fenceLast {
		if fenced, err = l.fence(ctx, c, origin); err != nil {
			return 0, err
		}
	}
	if fenced {
		return verdictEmpty, nil
	}
	if c.Op == "confirm" && c.requireTry {
		if untried, err := l.fence(ctx, c, "try"); err != nil {
			return 0, err
		} else if untried {
			return verdictUntried, nil
		}
	}
	return verdictRun, nil
}

// fence takes the row of op, and reports whether it was free. It waits for an op in flight.
func (l local[T]) fence(ctx context.Context, c *Call, op string) (bool, error) {
	// On MySQL an ignored insert blocks all other inserts until the commit.
	if l.sql.count != "" {
		n, err := l.db.QueryString(ctx, l.tx, l.sql.count, c.XID, c.BranchID, op)
		if err != nil {
			return false, fmt.Errorf("treaty: reading the barrier row of %s: %w", c.XID, err)
		}
		if n != "0" {
			return false, nil
		}
	}
	return l.insert(ctx, c, op, c.Op)
}

// senderCall identifies the row that a message's sender inserts.
func senderCall(xid string) *Call {
	return &Call{transType: "msg", XID: xid, BranchID: "00", Op: "msg"}
}

package treaty

import (
	"context"
	"fmt"
	"strconv"
)

// pendingRow identifies the barrier row of work that has not succeeded yet.
// A concurrent duplicate's row has another id.
type pendingRow[T any] struct {
	call  *Call
	rowID string
	// checkPartial is set while a failure may mean that the work has committed only a part.
	checkPartial bool
	// store is set if the work has returned a result, but its transaction was no longer usable.
	store func(context.Context, local[T]) error
}

// idInserter is a [Database] that reports MySQL's insert id.
type idInserter[T any] interface {
	Insert(ctx context.Context, tx T, query string, args ...any) (rows, id int64, err error)
}

// insertRow inserts a barrier row. The id is "" if it cannot identify an attempt.
func (l local[T]) insertRow(ctx context.Context, args ...any) (inserted bool, id string, err error) {
	if l.sql.insertID != "" {
		id, err = l.db.QueryString(ctx, l.tx, l.sql.insertID, args...)
		return id != "", id, err
	}
	if db, ok := l.db.(idInserter[T]); ok && l.sql.id != "" {
		rows, lastID, err := db.Insert(ctx, l.tx, l.sql.insert, args...)
		return rows > 0, strconv.FormatInt(lastID, 10), err
	}
	rows, err := l.db.Exec(ctx, l.tx, l.sql.insert, args...)
	return rows > 0, "", err
}

// confirmAndStore is confirmIntact for work with a result. It has not succeeded until that is stored.
func (l local[T]) confirmAndStore(ctx context.Context, c *Call, store func(context.Context, local[T]) error) error {
	err := l.confirmIntact(ctx, c)
	if err != nil && (!l.pending.checkPartial || l.pending.rowID == "") {
		l.pending.store = store
	}
	l.pending.checkPartial = true
	if err != nil {
		return err
	}
	return store(ctx, l)
}

// storeLate stores the result of work that has committed through its driver, because
// the retry will be a duplicate. It returns false if a committed row may still lack its result.
func (b *Barrier[T]) storeLate(ctx context.Context, a pendingRow[T]) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
	defer cancel()
	c := a.call
	err := b.transact(ctx, func(ctx context.Context, tx local[T]) error {
		if a.rowID != "" && a.rowID != "0" {
			if id, err := b.db.QueryString(ctx, tx.tx, tx.sql.id, c.XID, c.BranchID, c.Op); err != nil || id != a.rowID {
				return err
			}
		} else if reason, err := tx.reason(ctx, c); err != nil || reason != c.Op {
			return err
		} else if stored, err := tx.loadResult(ctx, c); err != nil || stored != nil {
			return err // a duplicate's row comes with its result
		}
		logf(b.ErrorLog, "treaty: the work of %s committed the barrier's transaction itself; remove that commit", c.XID)
		return a.store(ctx, tx)
	})
	if err != nil {
		logf(b.ErrorLog, "treaty: cannot store the result of %s in a new transaction: %v", c.XID, err)
	}
	return err == nil
}

// markIfPartial reports whether the row of failed work has survived its rollback.
// Unmarked, that row would make the retry succeed and the compensation run.
func (b *Barrier[T]) markIfPartial(ctx context.Context, a pendingRow[T]) (survived bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
	defer cancel()
	c := a.call
	err := b.transact(ctx, func(ctx context.Context, tx local[T]) error {
		id, err := b.db.QueryString(ctx, tx.tx, tx.sql.id, c.XID, c.BranchID, c.Op)
		if err != nil || id != a.rowID {
			return err
		}
		survived = true
		for _, row := range ownRows(c) {
			if _, err := b.db.Exec(ctx, tx.tx, tx.sql.remove, c.XID, c.BranchID, row.Op); err != nil {
				return err
			}
			if _, err := tx.insert(ctx, c, row.Op, "partial"); err != nil {
				return err
			}
		}
		for undo, origin := range undoes {
			if origin == c.Op {
				_, err = tx.insert(ctx, c, undo, "partial")
			}
		}
		return err
	})
	if err != nil {
		logf(b.ErrorLog, "treaty: cannot check or mark the barrier row of %s after its rollback: %v", c.XID, err)
	}
	return survived
}

func partialError(c *Call) error {
	remedy := "undo its writes, then delete its barrier rows that have the reason 'partial'"
	if c.Op == "msg" {
		remedy = "the message is aborted, so check the data"
	}
	return &diagnosis{"Internal", &Error{Kind: ErrUnknown, Op: c.Op, XID: c.XID, Detail: fmt.Sprintf(
		"the work of branch %s committed the barrier's transaction itself (on MySQL, BEGIN and DDL also commit), "+
			"and may be partly applied; %s", c.BranchID, remedy)}}
}

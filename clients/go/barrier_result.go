package treaty

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf16"
	"unicode/utf8"
)

// resultTable is what a barrier knows about the table of its results.
type resultTable struct {
	// A failed statement clears ready: the table may be gone, so the retry looks again.
	ready    atomic.Bool
	createAt atomic.Int64 // the Unix time of the next attempt to create it
}

// hasResults reports whether results can be stored, and creates their table if
// it is missing. Call it before the local transaction begins.
func (b *Barrier[T]) hasResults(ctx context.Context) (bool, error) {
	if b.results.ready.Load() {
		return true, nil
	}
	var statements resultSQL
	var state string
	readState := func(ctx context.Context, tx local[T]) (err error) {
		statements = tx.sql.results
		state, err = b.db.QueryString(ctx, tx.tx, statements.state)
		return err
	}
	mayCreate := time.Now().Unix() >= b.results.createAt.Load()
	cause := errors.New("SELECT or INSERT is denied")
	err := b.transact(ctx, readState)
	if err == nil && state == "missing" && mayCreate {
		if err := b.runDDL(ctx, statements.create); err != nil {
			cause = err
		}
		err = b.transact(ctx, readState)
	}
	switch {
	case err != nil:
		return false, fmt.Errorf("treaty: looking for the barrier's result table: %w", err)
	case state == "ready":
		b.results.ready.Store(true)
	case mayCreate:
		b.results.createAt.Store(time.Now().Add(time.Minute).Unix())
		logf(b.ErrorLog, "treaty: the barrier cannot use the table %s (%v), so a call that returns a result fails; "+
			"create the table, and grant SELECT, INSERT and DELETE on it", statements.table, cause)
	}
	return state == "ready", nil
}

// insertResult stores JSON, unless the call has a result already.
func (l local[T]) insertResult(ctx context.Context, c *Call, result []byte) (bool, error) {
	n, err := l.db.Exec(ctx, l.tx, l.sql.results.insert, c.XID, c.BranchID, c.Op, asciiJSON(result))
	if err != nil {
		l.results.ready.Store(false)
		return false, fmt.Errorf("treaty: storing the result of %s: %w", c.XID, err)
	}
	return n > 0, nil
}

// storeResult also replaces a result that has outlived its barrier row.
func (l local[T]) storeResult(ctx context.Context, c *Call, result []byte) error {
	if inserted, err := l.insertResult(ctx, c, result); inserted || err != nil {
		return err
	}
	if _, err := l.db.Exec(ctx, l.tx, l.sql.results.remove, c.XID, c.BranchID, c.Op); err != nil {
		return fmt.Errorf("treaty: replacing the result of %s: %w", c.XID, err)
	}
	_, err := l.insertResult(ctx, c, result)
	return err
}

// loadResult returns the call's stored result, or nil.
func (l local[T]) loadResult(ctx context.Context, c *Call) ([]byte, error) {
	result, err := l.db.QueryString(ctx, l.tx, l.sql.results.load, c.XID, c.BranchID, c.Op)
	if err != nil {
		l.results.ready.Store(false)
		return nil, fmt.Errorf("treaty: reading the result of %s: %w", c.XID, err)
	}
	if result == "" {
		return nil, nil
	}
	return []byte(result), nil
}

// asciiJSON escapes the characters that a connection's character set could change.
func asciiJSON(text []byte) string {
	var out strings.Builder
	for _, unit := range utf16.Encode([]rune(string(text))) {
		if unit < utf8.RuneSelf {
			out.WriteByte(byte(unit))
		} else {
			fmt.Fprintf(&out, `\u%04x`, unit)
		}
	}
	return out.String()
}

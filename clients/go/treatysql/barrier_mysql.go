package treatysql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"regexp"
	"strings"
	"sync"
	"time"

	"treaty.invalid/treaty"
)

const restoreTimeout = 5 * time.Second

// mysqlDatabase suspends autocommit during each transaction. Otherwise MySQL would
// commit every statement that follows a deadlock, and the retry would repeat it.
type mysqlDatabase struct {
	database
	conns sync.Map // *sql.Tx to heldConn
}

type heldConn struct {
	conn *sql.Conn
	keep func() bool // stops the watch on the context; false if that has ended
}

// Begin skips stale connections, as [sql.DB.BeginTx] does.
func (d *mysqlDatabase) Begin(ctx context.Context) (*sql.Tx, error) {
	for retries := d.db.Stats().Idle + 2; ; retries-- {
		tx, err := d.begin(ctx)
		if retries == 0 || !errors.Is(err, driver.ErrBadConn) {
			return tx, err
		}
	}
}

func (d *mysqlDatabase) begin(ctx context.Context) (tx *sql.Tx, err error) {
	conn, err := d.db.Conn(ctx)
	if err != nil {
		return nil, err
	}
	if _, err = conn.ExecContext(ctx, "SET @treaty_autocommit = @@autocommit, autocommit = 0"); err == nil {
		tx, err = conn.BeginTx(ctx, nil)
	}
	if err != nil {
		discard(conn)
		return nil, err
	}
	// database/sql rolls back when ctx ends, but work that ignores ctx would still keep conn from the pool.
	d.conns.Store(tx, heldConn{conn, context.AfterFunc(ctx, func() {
		_ = tx.Rollback()
		discard(conn)
	})})
	return tx, nil
}

func (d *mysqlDatabase) Commit(_ context.Context, tx *sql.Tx) error   { return d.end(tx, tx.Commit) }
func (d *mysqlDatabase) Rollback(_ context.Context, tx *sql.Tx) error { return d.end(tx, tx.Rollback) }

func (d *mysqlDatabase) end(tx *sql.Tx, finish func() error) error {
	found, ok := d.conns.LoadAndDelete(tx)
	if !ok {
		return finish()
	}
	held := found.(heldConn)
	isKept := held.keep()
	err := finish()
	// After an error the transaction may still be open, and restoring autocommit would commit it.
	if isKept && err == nil && restoreAutocommit(held.conn) == nil {
		held.conn.Close()
	} else if isKept {
		discard(held.conn)
	}
	return err
}

// Insert and QueryString get only a call's identifiers. A result goes through Exec, and is always bound.
func (d *mysqlDatabase) Insert(ctx context.Context, tx *sql.Tx, query string, args ...any) (rows, id int64, err error) {
	query, args = inlineIdentifiers(query, args)
	return d.database.Insert(ctx, tx, query, args...)
}

func (d *mysqlDatabase) QueryString(ctx context.Context, tx *sql.Tx, query string, args ...any) (string, error) {
	query, args = inlineIdentifiers(query, args)
	return d.database.QueryString(ctx, tx, query, args...)
}

// identifier needs no escape in any SQL mode or character set.
var identifier = regexp.MustCompile(`^[0-9A-Za-z.:_-]+$`)

// inlineIdentifiers saves the round trip in which the driver would prepare one of the
// barrier's statements. It changes nothing unless every argument is an identifier.
func inlineIdentifiers(query string, args []any) (string, []any) {
	var inlined strings.Builder
	rest := query
	for _, arg := range args {
		text, _ := arg.(string)
		before, after, found := strings.Cut(rest, "?")
		if !found || !identifier.MatchString(text) {
			return query, args
		}
		inlined.WriteString(before + "'" + text + "'")
		rest = after
	}
	return inlined.String() + rest, nil
}

func restoreAutocommit(conn *sql.Conn) error {
	ctx, cancel := context.WithTimeout(treaty.Outside(context.Background()), restoreTimeout)
	defer cancel()
	_, err := conn.ExecContext(ctx, "SET autocommit = @treaty_autocommit")
	return err
}

// discard closes the connection instead of returning it to the pool.
func discard(conn *sql.Conn) {
	_ = conn.Raw(func(any) error { return driver.ErrBadConn })
}

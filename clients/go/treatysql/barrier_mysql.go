package treatysql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"log"
	"regexp"
	"strings"
	"sync"
	"time"

	"treaty.invalid/treaty/internal/scope"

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
	kill func()      // ends the session's statement if the context has ended; conn must not be used again
}

// sessionSQL returns a session's id and its server. Another server has other sessions with the same ids.
const sessionSQL = "SELECT CONCAT(CONNECTION_ID(), ' ', @@hostname, ':', @@port)"

const killTimeout = 30 * time.Second

var spareMu sync.Mutex // barriers can share a pool

// spareConn exceeds the pool's limit by one, because each connection may
// run a late statement that ignores its context, or wait for that statement's locks.
func spareConn(ctx context.Context, db *sql.DB) (*sql.Conn, error) {
	spareMu.Lock()
	defer spareMu.Unlock()
	if limit := db.Stats().MaxOpenConnections; limit > 0 {
		db.SetMaxOpenConns(max(limit, db.Stats().OpenConnections) + 1)
		defer db.SetMaxOpenConns(limit)
	}
	return db.Conn(ctx)
}

// killStatement ends the statement that a session is running, during which MySQL
// ignores a disconnect and keeps the transaction's locks.
func (d *mysqlDatabase) killStatement(ctx context.Context, session string) error {
	ctx, cancel := context.WithTimeout(scope.OwnSQL(context.WithoutCancel(ctx)), killTimeout)
	defer cancel()
	conn, err := spareConn(ctx, d.db)
	if err != nil {
		return err
	}
	defer conn.Close()
	var own string
	if err := conn.QueryRowContext(ctx, sessionSQL).Scan(&own); err != nil {
		return err
	}
	id, server, _ := strings.Cut(session, " ")
	if _, ownServer, _ := strings.Cut(own, " "); ownServer != server {
		return fmt.Errorf("the pool has led to %s, not to %s", ownServer, server)
	}
	if _, err = conn.ExecContext(ctx, "KILL CONNECTION "+id); err != nil && strings.Contains(err.Error(), "1094") {
		return nil // the session has ended
	}
	return err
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
	var session string
	_, err = conn.ExecContext(ctx, "SET @treaty_autocommit = @@autocommit, autocommit = 0")
	if _, limited := ctx.Deadline(); err == nil && limited && scope.Of(ctx).BarrierGID != "" {
		err = conn.QueryRowContext(scope.OwnSQL(ctx), sessionSQL).Scan(&session)
	}
	if err == nil {
		tx, err = conn.BeginTx(ctx, nil)
	}
	if err != nil {
		discard(conn)
		return nil, err
	}
	kill := func() {
		if session == "" || ctx.Err() == nil {
			return
		}
		if err := d.killStatement(ctx, session); err != nil {
			log.Printf("treaty: cannot cancel the statement of work that has exceeded its timeout: %v", err)
		}
	}
	// database/sql rolls back when ctx ends, but work that ignores ctx would still keep conn from the pool.
	d.conns.Store(tx, heldConn{conn, context.AfterFunc(ctx, func() {
		go kill() // the rollback waits for a statement that ignores ctx
		_ = tx.Rollback()
		discard(conn)
	}), kill})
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
		go held.kill()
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

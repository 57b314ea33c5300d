package treatysql

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"

	"treaty.invalid/treaty"
)

// conn sends the xid before each local transaction: before BEGIN, and before
// each statement outside a transaction. It keeps nothing from one local
// transaction to the next, so it does not matter who used the connection last.
//
// Where the driver lacks an optional interface, conn does what database/sql
// would do. Rows and results are the driver's own.
type conn struct {
	inner driver.Conn
	tx    *tx // the open transaction, or nil
}

// validatingConn is the conn of a driver that can both reset and validate a
// session. database/sql keeps only such connections after a cancelled
// transaction, so other connections must not have both methods.
type validatingConn struct {
	*conn
	driver.Validator
}

func wrapConn(inner driver.Conn, err error) (driver.Conn, error) {
	if err != nil {
		return nil, err
	}
	c := &conn{inner: inner}
	validator, validates := inner.(driver.Validator)
	if _, resets := inner.(driver.SessionResetter); resets && validates {
		return validatingConn{c, validator}, nil
	}
	return c, nil
}

func (c *conn) unwrap() driver.Conn { return c.inner }

// join tells the proxy the xid of ctx. In an open transaction, a context
// without an xid (as in [sql.Tx.Exec]) continues that transaction. A different
// xid goes to the proxy, which refuses it if the transaction has written.
func (c *conn) join(ctx context.Context) error {
	xid := treaty.XID(ctx)
	if c.tx != nil && (xid == "" || xid == c.tx.xid) {
		return nil
	}
	set, err := treaty.JoinStatement(xid)
	if err != nil {
		return err
	}
	// Without arguments, drivers send plain text and cache no statement.
	_, err = c.exec(ctx, set, nil)
	if err == driver.ErrSkip {
		err = c.execPrepared(ctx, set)
	}
	if err != nil {
		return fmt.Errorf("treaty: %s failed (the DSN must point to treaty-proxy): %w", set, err)
	}
	if c.tx != nil {
		c.tx.xid = xid
	}
	return nil
}

func (c *conn) execPrepared(ctx context.Context, query string) error {
	s, err := c.prepare(ctx, query)
	if err != nil {
		return err
	}
	defer s.Close()
	_, err = s.exec(ctx, nil)
	return err
}

func (c *conn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	if err := c.join(ctx); err != nil {
		return nil, err
	}
	return c.exec(ctx, query, args)
}

func (c *conn) exec(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	switch inner := c.inner.(type) {
	case driver.ExecerContext:
		return inner.ExecContext(ctx, query, args)
	case driver.Execer:
		values, err := positional(ctx, args)
		if err != nil {
			return nil, err
		}
		return inner.Exec(query, values)
	}
	return nil, driver.ErrSkip
}

func (c *conn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	if err := c.join(ctx); err != nil {
		return nil, err
	}
	switch inner := c.inner.(type) {
	case driver.QueryerContext:
		return inner.QueryContext(ctx, query, args)
	case driver.Queryer:
		values, err := positional(ctx, args)
		if err != nil {
			return nil, err
		}
		return inner.Query(query, values)
	}
	return nil, driver.ErrSkip
}

func (c *conn) Prepare(query string) (driver.Stmt, error) {
	return c.PrepareContext(context.Background(), query)
}

// PrepareContext sends no xid, because a statement belongs to the context of
// each execution.
func (c *conn) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	s, err := c.prepare(ctx, query)
	if err != nil {
		return nil, err
	}
	if converter, ok := s.Stmt.(driver.ColumnConverter); ok {
		return convertingStmt{s, converter}, nil
	}
	return s, nil
}

func (c *conn) prepare(ctx context.Context, query string) (*stmt, error) {
	s := &stmt{conn: c}
	var err error
	if inner, ok := c.inner.(driver.ConnPrepareContext); ok {
		s.Stmt, err = inner.PrepareContext(ctx, query)
	} else if err = ctx.Err(); err == nil {
		s.Stmt, err = c.inner.Prepare(query)
	}
	return s, err
}

func (c *conn) Begin() (driver.Tx, error) {
	return c.BeginTx(context.Background(), driver.TxOptions{})
}

func (c *conn) BeginTx(ctx context.Context, options driver.TxOptions) (driver.Tx, error) {
	inner, takesOptions := c.inner.(driver.ConnBeginTx)
	if !takesOptions && options != (driver.TxOptions{}) {
		return nil, errors.New("treaty: the driver supports neither isolation levels nor read-only transactions")
	}
	err := c.join(ctx)
	if err != nil {
		return nil, err
	}
	t := &tx{conn: c, xid: treaty.XID(ctx)}
	if takesOptions {
		t.inner, err = inner.BeginTx(ctx, options)
	} else {
		t.inner, err = c.inner.Begin()
	}
	if err != nil {
		return nil, err
	}
	c.tx = t
	return t, nil
}

func (c *conn) Close() error { return c.inner.Close() }

func (c *conn) Ping(ctx context.Context) error {
	if inner, ok := c.inner.(driver.Pinger); ok {
		return inner.Ping(ctx)
	}
	return nil
}

func (c *conn) ResetSession(ctx context.Context) error {
	if inner, ok := c.inner.(driver.Validator); ok && !inner.IsValid() {
		return driver.ErrBadConn
	}
	if inner, ok := c.inner.(driver.SessionResetter); ok {
		return inner.ResetSession(ctx)
	}
	return nil
}

func (c *conn) CheckNamedValue(v *driver.NamedValue) error {
	if inner, ok := c.inner.(driver.NamedValueChecker); ok {
		return inner.CheckNamedValue(v)
	}
	return driver.ErrSkip
}

type tx struct {
	inner driver.Tx
	conn  *conn
	xid   string
}

func (t *tx) Commit() error {
	t.conn.tx = nil
	return t.inner.Commit()
}

func (t *tx) Rollback() error {
	t.conn.tx = nil
	return t.inner.Rollback()
}

// stmt is a prepared statement. database/sql calls only its methods that take
// a context, never the embedded Exec and Query.
type stmt struct {
	driver.Stmt
	conn *conn
}

type convertingStmt struct {
	*stmt
	converter driver.ColumnConverter
}

func (s convertingStmt) ColumnConverter(i int) driver.ValueConverter {
	return s.converter.ColumnConverter(i)
}

func (s *stmt) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	if err := s.conn.join(ctx); err != nil {
		return nil, err
	}
	return s.exec(ctx, args)
}

func (s *stmt) exec(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	if inner, ok := s.Stmt.(driver.StmtExecContext); ok {
		return inner.ExecContext(ctx, args)
	}
	values, err := positional(ctx, args)
	if err != nil {
		return nil, err
	}
	return s.Stmt.Exec(values)
}

func (s *stmt) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	if err := s.conn.join(ctx); err != nil {
		return nil, err
	}
	if inner, ok := s.Stmt.(driver.StmtQueryContext); ok {
		return inner.QueryContext(ctx, args)
	}
	values, err := positional(ctx, args)
	if err != nil {
		return nil, err
	}
	return s.Stmt.Query(values)
}

func (s *stmt) CheckNamedValue(v *driver.NamedValue) error {
	if inner, ok := s.Stmt.(driver.NamedValueChecker); ok {
		return inner.CheckNamedValue(v)
	}
	return s.conn.CheckNamedValue(v)
}

// positional prepares a call of a driver's method that takes neither names nor a context.
func positional(ctx context.Context, args []driver.NamedValue) ([]driver.Value, error) {
	values := make([]driver.Value, len(args))
	for i, arg := range args {
		if arg.Name != "" {
			return nil, errors.New("treaty: the driver does not support named parameters")
		}
		values[i] = arg.Value
	}
	return values, ctx.Err()
}

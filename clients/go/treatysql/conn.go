package treatysql

import (
	"context"
	"database/sql/driver"
	"errors"

	"treaty.invalid/treaty/internal/scope"
)

// conn sends the xid before each local transaction: before BEGIN, and before
// each statement outside a transaction. It keeps nothing from one local
// transaction to the next, so it does not matter who used the connection last.
//
// Where the driver lacks an optional interface, conn does what database/sql
// would do. Through a proxy, rows and results are the driver's own, except for the rows of
// a write for which a caller awaits a receipt, or whose scope notes conflicts. Without one, direct.go takes over.
type conn struct {
	inner   driver.Conn
	session scope.Session
	test    scope.TestSession
	direct  *scope.Direct
	binding *scope.Binding // without a query; nil until it is needed
	types   typeMap        // nil unless the driver is pgx
	proxied bool           // a proxy has answered on this connection
	broken  bool           // a ROLLBACK of the hook has failed
	tx      *tx            // the open sql.Tx
	begun   bool           // a local transaction is open, perhaps through a BEGIN statement

	isOutdated bool // the driver has cached a statement that would fail, so the pool drops the connection
}

// validatingConn is the conn of a driver that can both reset and validate a
// session. database/sql keeps only such connections after a cancelled
// transaction, so other connections must not have both methods.
type validatingConn struct {
	*conn
	driver.Validator
}

func wrapConn(inner driver.Conn, target *scope.Target) driver.Conn {
	c := &conn{inner: inner, direct: scope.NewDirect(target), types: typeMapOf(inner)}
	validator, validates := inner.(driver.Validator)
	if _, resets := inner.(driver.SessionResetter); resets && validates {
		return validatingConn{c, validator}
	}
	return c
}

func (c *conn) unwrap() driver.Conn { return c.inner }

// joined runs a statement in the global transaction of ctx.
func joined[R any](ctx context.Context, c *conn, query string, args []driver.NamedValue, run func(context.Context) (R, error)) (result R, err error) {
	if scope.InTestMode() {
		if result, err = run(ctx); err == nil || scope.VerbOf(query) == scope.Commit {
			c.test.Note(ctx, query)
		}
		return result, err
	}
	if c.isDirect() {
		return runDirect(ctx, c, query, args, run)
	}
	verb, issued := scope.VerbOf(query), scope.Issue(args, query)
	err = c.session.Before(ctx, verb, c.tx != nil, []string{query}, func(set string) error { return ownConn{conn: c}.Exec(ctx, set) })
	if err != nil {
		if unfit := c.refuseDriver(err); unfit != nil {
			return result, unfit
		}
		if err = c.direct.Detect(ctx, ownConn{conn: c}, err); err != nil {
			return result, err
		}
		return runDirect(ctx, c, query, args, run)
	}
	c.proxied = true
	if result, err = run(ctx); err == driver.ErrSkip {
		c.session.Skipped()
		return result, err // the write stays in flight while database/sql prepares it
	}
	changed := true
	if counted, ok := any(result).(driver.Result); ok && err == nil && verb == scope.Write {
		rows, unknown := counted.RowsAffected()
		changed = rows != 0 || unknown != nil
	} else if returned, ok := any(&result).(*driver.Rows); ok && err == nil && c.session.CountsRows() {
		ahead := &rows{inner: *returned, conn: ownConn{conn: c}}
		*returned, err = ahead, ahead.readAhead()
		changed = len(ahead.ahead) > 0 || len(ahead.names) == 0 || ahead.inner != nil
	}
	c.begun = verb == scope.Begin && err == nil || c.begun && verb != scope.Commit && verb != scope.Rollback
	c.session.After(changed, c.begun, err)
	c.noteResult(c.session.Scope(), issued, &result, err)
	return result, err
}

// noteResult shows a statement's result to its scope. Open rows do so at their end, because a conflict can follow a row.
func (c *conn) noteResult(s *scope.Scope, issued scope.Issued, result any, err error) {
	if returned, ok := result.(*driver.Rows); ok && err == nil && s.NotesConflicts() {
		watched, ok := (*returned).(*rows)
		if !ok {
			watched = &rows{inner: *returned, conn: ownConn{conn: c}}
			watched.describe()
			*returned = watched
		}
		if watched.inner != nil {
			watched.scope, watched.issued = s, issued
			return
		}
	}
	s.NoteResult(issued, err)
}

func (c *conn) execPrepared(ctx context.Context, query string) error {
	s, err := c.prepare(ctx, query)
	if err != nil {
		return err
	}
	defer s.Stmt.Close()
	_, err = s.exec(ctx, nil)
	return err
}

func (c *conn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	return joined(ctx, c, query, args, func(ctx context.Context) (driver.Result, error) { return c.exec(ctx, query, args) })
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
	return joined(ctx, c, query, args, func(ctx context.Context) (driver.Rows, error) { return c.query(ctx, query, args) })
}

func (c *conn) query(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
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
	if c.tx != nil && !c.tx.unhooked && c.isDirect() && scope.Describe(false, query).CopiesIn {
		return c.startCopy(ctx, query)
	}
	s, err := c.prepare(ctx, query)
	if err != nil {
		c.session.Abandon(err)
		return nil, err
	}
	if converter, ok := s.Stmt.(driver.ColumnConverter); ok {
		return convertingStmt{s, converter}, nil
	}
	return s, nil
}

func (c *conn) prepare(ctx context.Context, query string) (*stmt, error) {
	s := &stmt{conn: c, text: query}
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
	t, err := joined(ctx, c, "BEGIN", nil, func(ctx context.Context) (driver.Tx, error) {
		if takesOptions {
			return inner.BeginTx(ctx, options)
		}
		return c.inner.Begin()
	})
	if err != nil {
		return nil, err
	}
	c.tx = &tx{t, c, ctx, scope.InTestMode()}
	return c.tx, nil
}

func (c *conn) Close() error {
	c.session.End(scope.Rollback, nil)
	c.test.End(scope.Rollback)
	defer c.direct.Abandon(errors.New("a connection was closed during a local transaction"))
	if c.broken {
		return nil
	}
	return c.inner.Close()
}

func (c *conn) Ping(ctx context.Context) error {
	if inner, ok := c.inner.(driver.Pinger); ok {
		return inner.Ping(ctx)
	}
	return nil
}

func (c *conn) ResetSession(ctx context.Context) error {
	if inner, ok := c.inner.(driver.Validator); c.broken || c.isOutdated || ok && !inner.IsValid() {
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
	inner    driver.Tx
	conn     *conn
	ctx      context.Context
	unhooked bool // it began in the test mode
}

func (t *tx) Commit() error   { return t.end("COMMIT", t.inner.Commit) }
func (t *tx) Rollback() error { return t.end("ROLLBACK", t.inner.Rollback) }

func (t *tx) end(query string, run func() error) error {
	t.conn.tx, t.conn.begun = nil, false
	if t.unhooked {
		defer t.conn.test.End(scope.VerbOf(query))
		return run()
	}
	if t.conn.isDirect() {
		return t.endDirect(query, run)
	}
	err := run()
	t.conn.session.End(scope.VerbOf(query), err)
	t.conn.session.Scope().NoteResult(scope.Issue(nil, query), err)
	return err
}

// stmt is a prepared statement. database/sql calls only its methods that take
// a context, never the embedded Exec and Query.
type stmt struct {
	driver.Stmt
	conn *conn
	text string
}

type convertingStmt struct {
	*stmt
	converter driver.ColumnConverter
}

func (s convertingStmt) ColumnConverter(i int) driver.ValueConverter {
	return s.converter.ColumnConverter(i)
}

func (s *stmt) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	return joined(ctx, s.conn, s.text, args, func(ctx context.Context) (driver.Result, error) { return s.exec(ctx, args) })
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
	return joined(ctx, s.conn, s.text, args, func(ctx context.Context) (driver.Rows, error) { return s.query(ctx, args) })
}

func (s *stmt) query(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	if inner, ok := s.Stmt.(driver.StmtQueryContext); ok {
		return inner.QueryContext(ctx, args)
	}
	values, err := positional(ctx, args)
	if err != nil {
		return nil, err
	}
	return s.Stmt.Query(values)
}

func (s *stmt) Close() error {
	s.conn.session.Abandon(errors.New("a write's arguments were rejected"))
	return s.Stmt.Close()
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

package treatysql

import (
	"cmp"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"treaty.invalid/treaty/internal/scope"
)

// isDirect reports whether the connection is known to lead to PostgreSQL with capture.
func (c *conn) isDirect() bool { return !c.proxied && c.direct.Active() }

// refuseDriver examines an error of Session.Before. It returns an error if that is PostgreSQL's own
// answer to the proxy's SET, from a driver whose errors the hook cannot read.
func (c *conn) refuseDriver(err error) error {
	cause := errors.Unwrap(err)
	if cause == nil || scope.SQLState(cause) != "" || !strings.Contains(cause.Error(), "42704") && !strings.Contains(cause.Error(), `"treaty_xid_once"`) {
		return nil
	}
	name := reflect.Indirect(reflect.ValueOf(c.inner)).Type().PkgPath()
	return fmt.Errorf("treaty: without treaty-proxy, the hook cannot serve the driver %s, because its errors have no SQLState method;"+
		" open the database with pgx's stdlib or lib/pq: %w", name, cause)
}

func handled(ctx context.Context) context.Context {
	return context.WithValue(ctx, scope.HandledKey{}, true)
}

// runDirect is joined without a proxy.
func runDirect[R any](ctx context.Context, c *conn, query string, args []driver.NamedValue, run func(context.Context) (R, error)) (result R, err error) {
	if c.broken {
		return result, driver.ErrBadConn
	}
	if c.tx != nil {
		ctx = c.direct.Continue(ctx, c.tx.ctx)
	}
	_, isQuery := any(&result).(*driver.Rows)
	own, issued := ownConn{conn: c, args: args, hidesCount: isQuery}, scope.Issue(args, query)
	st, err := c.direct.Start(ctx, own, query)
	for again := err == nil; again; {
		changed := true
		if st.Gate == "" {
			result, err = run(handled(ctx))
		} else if returned, ok := any(&result).(*driver.Rows); ok {
			*returned, err = c.query(handled(ctx), st.Gate, args)
		} else {
			*any(&result).(*driver.Result), err = c.exec(handled(ctx), st.Gate, args)
		}
		// DDL has changed the result. The driver then forgets the gate's plan, but not that of the application's text.
		c.isOutdated = c.isOutdated || st.Gate != "" && scope.SQLState(err) == "0A000"
		if err == nil {
			switch r := any(&result).(type) {
			case *driver.Result:
				count, unknown := (*r).RowsAffected()
				changed = count != 0 || unknown != nil && (st.Gate == "" || st.Writes)
			case *driver.Rows:
				if st.Watched {
					ahead := &rows{inner: *r, conn: own, statement: st}
					*r = ahead
					if err = ahead.readAhead(); ahead.inner != nil {
						c.noteResult(st.Scope(), issued, &result, nil)
						return result, nil // the rows finish the statement
					}
					changed = !st.ByKey && (st.Gate == "" || st.Writes) || len(ahead.ahead) > 0
				}
			}
		}
		again, err = st.Finish(own, changed, true, err)
	}
	c.noteResult(st.Scope(), issued, &result, err)
	return result, err
}

func (t *tx) endDirect(query string, run func() error) error {
	own := ownConn{conn: t.conn, open: t.inner}
	st, err := t.conn.direct.Start(t.ctx, own, query)
	if err == nil {
		_, err = st.Finish(ownConn{conn: t.conn}, false, false, run())
	} else if st == nil {
		// A COPY is unfinished, and the connection can take no statement.
		t.conn.discard()
		t.conn.direct.Abandon(err)
	}
	st.Scope().NoteResult(scope.Issue(nil, query), err)
	return err
}

// discard closes the driver's connection, which rolls back.
func (c *conn) discard() {
	if !c.broken {
		c.broken = true
		_ = c.inner.Close()
	}
}

// ownConn sends the hook's own statements.
type ownConn struct {
	*conn
	open driver.Tx           // if the driver must learn of a rollback
	args []driver.NamedValue // of the application's statement

	hidesCount bool // that statement is a Query
}

func (ownConn) Status() scope.Status { return scope.Unknown }

func (c ownConn) Exec(ctx context.Context, query string) error {
	// Without arguments, drivers send plain text and cache no statement.
	_, err := c.exec(handled(ctx), query, nil)
	if err == driver.ErrSkip {
		err = c.execPrepared(handled(ctx), query)
	}
	return err
}

func (c ownConn) Count(ctx context.Context, query string) (int64, error) {
	result, err := c.exec(handled(ctx), query, nil)
	if err == driver.ErrSkip {
		return 0, c.execPrepared(handled(ctx), query)
	} else if err != nil {
		return 0, err
	}
	if count, unknown := result.RowsAffected(); unknown == nil {
		return count, nil
	}
	return 0, nil
}

func (c ownConn) Query(ctx context.Context, query string, arguments ...any) (string, error) {
	args := unpreparedMode(c.inner)
	for _, argument := range arguments {
		args = append(args, driver.NamedValue{Ordinal: len(args) + 1, Value: argument})
	}
	return c.queryValue(ctx, query, args)
}

func (c ownConn) Explain(ctx context.Context, _ int, query string) (string, error) {
	for _, arg := range c.args {
		if !scope.Reusable(arg.Value) {
			return "", nil
		}
	}
	if len(c.args) == 0 { // the driver may not prepare the statement either
		return c.Query(ctx, query)
	}
	return c.queryValue(ctx, query, c.args)
}

func (c ownConn) Ask(ctx context.Context, query string, b scope.Binding) (string, error) {
	args := make([]driver.NamedValue, len(b.Values))
	for i, value := range b.Values {
		args[i] = driver.NamedValue{Ordinal: i + 1, Value: value}
	}
	return c.queryValue(ctx, query, args)
}

func (c ownConn) queryValue(ctx context.Context, query string, args []driver.NamedValue) (string, error) {
	result, err := c.query(handled(ctx), query, args)
	if err != nil {
		return "", err
	}
	row, text := make([]driver.Value, 1), ""
	if err = result.Next(row); err == nil && row[0] != nil {
		text = fmt.Sprintf("%s", row[0])
	}
	if closeErr := result.Close(); err == nil {
		err = closeErr
	}
	return text, err
}

func (c ownConn) Rollback() {
	ctx, cancel := context.WithTimeout(context.Background(), scope.RollbackTimeout)
	defer cancel()
	if c.broken || c.open != nil && c.open.Rollback() != nil || c.open == nil && c.Exec(ctx, "ROLLBACK") != nil {
		c.discard()
	}
}

// unpreparedMode returns the argument pgx.QueryExecModeExec for a connection of pgx, which
// otherwise prepares and caches each query. This module imports no driver.
func unpreparedMode(inner driver.Conn) []driver.NamedValue {
	conn := reflect.ValueOf(inner).MethodByName("Conn")
	if !conn.IsValid() || conn.Type().NumOut() != 1 {
		return nil
	}
	config, ok := conn.Type().Out(0).MethodByName("Config")
	if !ok || config.Type.NumOut() != 1 || config.Type.Out(0).String() != "*pgx.ConnConfig" {
		return nil
	}
	const queryExecModeExec = 4
	if field, ok := config.Type.Out(0).Elem().FieldByName("DefaultQueryExecMode"); ok && field.Type.Kind() == reflect.Int32 {
		if mode := reflect.ValueOf(queryExecModeExec).Convert(field.Type).Interface(); fmt.Sprint(mode) == "exec" {
			return []driver.NamedValue{{Ordinal: 1, Value: mode}}
		}
	}
	return nil
}

// copyStmt is lib/pq's COPY FROM STDIN: one statement that starts at Prepare, takes a row with
// each Exec, and ends with an Exec without arguments or with Close.
type copyStmt struct {
	*stmt
	statement *scope.Statement
	rowErr    error // a row's Exec has ended the statement with it
}

func (c *conn) startCopy(ctx context.Context, query string) (driver.Stmt, error) {
	st, err := c.direct.Start(ctx, ownConn{conn: c}, query)
	if err != nil {
		return nil, err
	}
	s, err := c.prepare(ctx, query)
	if err != nil {
		return nil, (&copyStmt{stmt: &stmt{conn: c}, statement: st}).finish(err)
	}
	return &copyStmt{stmt: s, statement: st}, nil
}

// finish ends the statement, unless it has ended. A later Close must not pass for a repeat that has succeeded.
func (s *copyStmt) finish(err error) error {
	if st := s.statement; st != nil {
		s.statement = nil
		_, err = st.Finish(ownConn{conn: s.conn}, true, false, err)
		st.Scope().NoteResult(scope.Issue(nil, "COPY FROM STDIN"), err)
	}
	return err
}

func (s *copyStmt) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	if s.rowErr != nil {
		return nil, s.rowErr
	}
	result, err := s.exec(handled(ctx), args)
	// A row's Exec reports the server's error for an earlier row, which has ended the COPY.
	if len(args) == 0 || scope.SQLState(err) != "" {
		if err != nil {
			_ = s.Stmt.Close() // after an early error, the COPY still occupies the connection
		}
		if err = s.finish(err); len(args) > 0 {
			s.rowErr = err
		}
	}
	return result, err
}

func (s *copyStmt) QueryContext(context.Context, []driver.NamedValue) (driver.Rows, error) {
	return nil, errors.New("treaty: COPY FROM STDIN returns no rows; use Exec")
}

func (s *copyStmt) Close() error { return cmp.Or(s.rowErr, s.finish(s.Stmt.Close())) }

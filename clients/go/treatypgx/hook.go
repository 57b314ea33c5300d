// Package treatypgx connects pgx and pgxpool to Treaty. It is a module of its
// own, so that only its users depend on pgx.
//
// [NewPool] and [Configure] give connections whose local transactions join the
// global transaction of the caller's context. Their DSN must point to
// treaty-proxy, or to a database with capture; with any other, every statement
// fails. [NewBarrier] guards TCC, saga and message participants.
package treatypgx

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/multitracer"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/internal/scope"
)

// NewPool is like [pgxpool.New], with [Configure] applied.
func NewPool(ctx context.Context, dsn string) (*pgxpool.Pool, error) {
	config, err := pgxpool.ParseConfig(dsn)
	if err != nil {
		return nil, err
	}
	Configure(config.ConnConfig)
	return pgxpool.NewWithConfig(ctx, config)
}

// Configure makes each local transaction of a connection join the global
// transaction of the context of its Begin, Exec, Query, SendBatch or CopyFrom.
// For a pool, pass the ConnConfig of its configuration. Calls on
// [pgx.Conn.PgConn] bypass the hook.
//
// The hook is a tracer, which runs after the one in config. Do not replace
// config.Tracer or config.BuildFrontend afterwards.
func Configure(config *pgx.ConnConfig) {
	if hasHook(config.Tracer) {
		return
	}
	if h := (hook{new(scope.Target)}); config.Tracer == nil {
		config.Tracer = h
	} else {
		config.Tracer = multitracer.New(config.Tracer, h)
	}
	config.BuildFrontend = withWire(config.BuildFrontend)
}

func hasHook(tracer pgx.QueryTracer) bool {
	if several, ok := tracer.(*multitracer.Tracer); ok {
		return slices.ContainsFunc(several.QueryTracers, hasHook)
	}
	_, ok := tracer.(hook)
	return ok
}

// NewOnce returns the middleware that applies each call once. The pool must have the hook.
func NewOnce(pool *pgxpool.Pool) *treaty.Once {
	return treaty.NewOnce[pgx.Tx](database{pool}, treaty.PostgreSQL)
}

// hook is a tracer because pgx shows nothing else the context of every call.
// A pool's PrepareConn sees only that of Acquire, which may be followed by
// many local transactions of different callers.
type hook struct{ target *scope.Target }

func (h hook) TraceQueryStart(ctx context.Context, c *pgx.Conn, data pgx.TraceQueryStartData) context.Context {
	return h.connection(c).start(ctx, single, [][]any{data.Args}, data.SQL)
}

func (h hook) TraceBatchStart(ctx context.Context, c *pgx.Conn, data pgx.TraceBatchStartData) context.Context {
	queries, args := make([]string, data.Batch.Len()), make([][]any, data.Batch.Len())
	for i, query := range data.Batch.QueuedQueries {
		queries[i], args[i] = query.SQL, query.Arguments
	}
	return h.connection(c).start(ctx, batch, args, queries...)
}

func (h hook) TraceCopyFromStart(ctx context.Context, c *pgx.Conn, _ pgx.TraceCopyFromStartData) context.Context {
	return h.connection(c).start(ctx, copyFrom, nil, "COPY FROM STDIN")
}

func (hook) TraceQueryEnd(ctx context.Context, _ *pgx.Conn, data pgx.TraceQueryEndData) {
	finish(ctx, data.CommandTag.RowsAffected() != 0 || data.CommandTag.Select(), data.Err)
}

func (hook) TraceBatchQuery(ctx context.Context, _ *pgx.Conn, data pgx.TraceBatchQueryData) {
	if c, _ := ctx.Value(callKey{}).(*call); c != nil && data.Err != nil {
		c.scope.NoteResult(c.issued, data.Err)
	}
}

func (hook) TraceBatchEnd(ctx context.Context, _ *pgx.Conn, data pgx.TraceBatchEndData) {
	finish(ctx, true, data.Err)
}

func (hook) TraceCopyFromEnd(ctx context.Context, _ *pgx.Conn, data pgx.TraceCopyFromEndData) {
	finish(ctx, true, data.Err)
}

// TracePrepareStart notes the SQL of a name, which later calls show in its place.
func (h hook) TracePrepareStart(ctx context.Context, c *pgx.Conn, data pgx.TracePrepareStartData) context.Context {
	if w := h.connection(c).wire; w != nil {
		w.forgetTwin(data.Name)
	}
	if data.Name != "" && data.Name != data.SQL && !strings.HasPrefix(data.Name, "stmtcache_") {
		return context.WithValue(ctx, prepareKey{}, data)
	}
	return ctx
}

func (h hook) TracePrepareEnd(ctx context.Context, c *pgx.Conn, data pgx.TracePrepareEndData) {
	if data.Err != nil {
		// CopyFrom calls no other tracer after this error.
		if call, ok := ctx.Value(callKey{}).(*call); ok && call.kind == copyFrom {
			finish(ctx, false, data.Err)
		}
	} else if start, ok := ctx.Value(prepareKey{}).(pgx.TracePrepareStartData); ok {
		h.connection(c).prepared[start.Name] = start.SQL
	}
}

type (
	callKey    struct{}
	prepareKey struct{}
)

// connection is the hook's state for one connection, and sends its statements between pgx's.
type connection struct {
	conn     *pgx.Conn
	pg       *pgconn.PgConn
	wire     *wire
	session  scope.Session
	test     scope.TestSession
	proxied  bool // a proxy has answered
	direct   *scope.Direct
	prepared map[string]string
	mode     pgx.QueryExecMode
	encoder  scope.Encoder
}

type callKind int

const (
	single callKind = iota
	batch           // pgx may write its request straight to the socket, past the wire
	copyFrom
)

// call is a call of the application that the hook has let through.
type call struct {
	*connection
	statement *scope.Statement // nil through a proxy
	scope     *scope.Scope
	issued    scope.Issued
	kind      callKind
	finished  bool
}

func (h hook) connection(c *pgx.Conn) *connection {
	const dataKey = "treaty.connection"
	pg := c.PgConn()
	found, ok := pg.CustomData()[dataKey].(*connection)
	if !ok {
		found = &connection{conn: c, pg: pg, wire: takeWire(pg), direct: scope.NewDirect(h.target), prepared: map[string]string{}}
		found.mode, found.encoder = c.Config().DefaultQueryExecMode, scope.PgxEncoder(c.TypeMap())
		pg.CustomData()[dataKey] = found
	}
	return found
}

// start ties a call to the global transaction of ctx.
func (c *connection) start(ctx context.Context, kind callKind, args [][]any, queries ...string) context.Context {
	if ctx.Value(scope.HandledKey{}) != nil {
		return ctx
	}
	texts := c.texts(queries)
	if scope.InTestMode() {
		for _, text := range texts {
			c.test.Note(ctx, text)
		}
		return ctx
	}
	issued := scope.Issue(args, texts...)
	if c.proxied || !c.direct.Active() {
		err := c.tellProxy(ctx, queries)
		if err == nil {
			c.proxied = true
			return context.WithValue(ctx, callKey{}, &call{connection: c, scope: c.session.Scope(), issued: issued, kind: kind})
		} else if err = c.direct.Detect(ctx, c, err); err != nil {
			return refuse(ctx, err)
		}
	}
	if c.pg.IsBusy() { // pgx refuses the call
		return context.WithValue(ctx, callKey{}, nil)
	} else if c.wire == nil {
		return refuse(ctx, errors.New("treaty: config.BuildFrontend was replaced after treatypgx.Configure; call Configure last"))
	}
	statement, err := c.direct.Start(ctx, explainer{c, kind, args}, texts...)
	if pgErr, ok := err.(*pgconn.PgError); ok && kind == single && statement.Kind == scope.TextCommit && c.Status() == scope.Idle {
		// A deferred constraint must look as it does without the hook.
		c.wire.refuse(pgErr, scope.Idle)
	} else if pgErr, ok := errors.AsType[*pgconn.PgError](err); ok && kind == single && statement != nil && statement.Probes && c.Status() != scope.Closed {
		// After a failed EXPLAIN, pgx's next request may only deallocate it, and must not take the refusal.
		_, _ = c.conn.Exec(unhooked(ctx), ";")
		c.wire.refuse(pgErr, c.Status())
	} else if err != nil {
		statement.Scope().NoteResult(issued, err)
		return refuse(ctx, err)
	} else if statement.Watched {
		c.wire.watch.Store(&watch{statement: statement, copies: kind == copyFrom})
	}
	return context.WithValue(ctx, callKey{}, &call{connection: c, statement: statement, scope: statement.Scope(), issued: issued, kind: kind})
}

// explainer is a connection with the arguments of each query of a call.
type explainer struct {
	*connection
	kind callKind
	args [][]any
}

func (e explainer) Binding(ctx context.Context, index int, query string) scope.Binding {
	args, mode := e.args[index], e.mode
	var rewriter pgx.QueryRewriter
options:
	for ; len(args) > 0; args = args[1:] {
		switch option := args[0].(type) {
		case pgx.QueryResultFormatsByOID:
		case pgx.QueryExecMode:
			mode = option
		case pgx.NamedArgs, pgx.StrictNamedArgs:
			rewriter = option.(pgx.QueryRewriter)
		default:
			break options
		}
	}
	if len(args) > 0 && !scope.Reusable(args[0]) {
		return scope.Binding{}
	} else if rewriter != nil {
		var err error
		if query, args, err = rewriter.RewriteQuery(ctx, e.conn, query, args); err != nil {
			return scope.Binding{}
		}
	}
	return scope.Binding{
		Query: query, Values: args, Encoder: e.encoder, Mode: mode, Inlines: mode == pgx.QueryExecModeSimpleProtocol,
		Rereads: e.kind == single && mode != pgx.QueryExecModeDescribeExec, // see isReplayable
	}
}

func (e explainer) Explain(ctx context.Context, index int, sql string) (string, error) {
	args := e.args[index]
	if len(args) == 0 { // pgx may not prepare the statement either
		return e.Query(ctx, sql)
	} else if slices.ContainsFunc(args, func(arg any) bool { return !scope.Reusable(arg) }) {
		return "", nil
	}
	return e.queryValue(ctx, sql, args)
}

func (e explainer) Ask(ctx context.Context, sql string, b scope.Binding) (string, error) {
	return e.queryValue(ctx, sql, append([]any{b.Mode}, b.Values...))
}

func (e explainer) queryValue(ctx context.Context, sql string, args []any) (plan string, err error) {
	rows, err := e.conn.Query(unhooked(ctx), sql, args...)
	if err != nil {
		return "", err
	}
	if rows.Next() {
		plan = string(rows.RawValues()[0]) // json has the same bytes in both formats
	}
	rows.Close()
	return plan, rows.Err()
}

// unhooked returns the context for one of the hook's own calls of pgx.
func unhooked(ctx context.Context) context.Context {
	return context.WithValue(context.WithValue(ctx, scope.HandledKey{}, true), callKey{}, nil)
}

// texts replaces the names of prepared statements with their SQL.
func (c *connection) texts(queries []string) []string {
	texts := slices.Clone(queries)
	for i, name := range queries {
		if sql, ok := c.prepared[name]; ok {
			texts[i] = sql
		}
	}
	return texts
}

// tellProxy sends the xid of ctx.
func (c *connection) tellProxy(ctx context.Context, queries []string) error {
	verb := scope.Other
	for _, query := range queries {
		if own := scope.VerbOf(query); own == scope.Write || len(queries) == 1 {
			verb = own
		}
	}
	bound, texts := ctx, c.texts(queries)
	if c.Status() == scope.Failed {
		// A failed transaction accepts only a rollback, which must get through without a SET.
		bound, texts = scope.With(ctx, &scope.Scope{Kind: scope.Unbound}), nil
		if verb == scope.Commit {
			c.session.Aborted()
		}
	}
	return c.session.Before(bound, verb, c.pg.TxStatus() != 'I', texts, func(set string) error { return c.Exec(ctx, set) })
}

func finish(ctx context.Context, changed bool, err error) {
	c, _ := ctx.Value(callKey{}).(*call)
	if c == nil || c.finished {
		return
	}
	c.statement.ExplainCancel(err)
	c.scope.NoteResult(c.issued, err)
	if c.finished = true; c.statement == nil {
		c.session.After(changed, !c.pg.IsClosed() && c.pg.TxStatus() != 'I', err)
		return
	}
	c.wire.refusal.Store(nil)
	if c.statement.Watched && c.wire.watch.Swap(nil) == nil {
		return // the wire has finished it
	}
	if _, failure := c.statement.Finish(c, changed, false, err); err == nil && failure != nil {
		c.statement.Lose(failure)
	}
}

// Query leaves nothing in the statement cache.
func (c *connection) Query(ctx context.Context, sql string, arguments ...any) (string, error) {
	if len(arguments) > 0 {
		result := c.pg.ExecParams(ctx, sql, textParameters(arguments), nil, nil, nil).Read()
		if result.Err != nil || len(result.Rows) == 0 {
			return "", result.Err
		}
		return string(result.Rows[0][0]), nil
	}
	results, err := c.pg.Exec(ctx, sql).ReadAll()
	if err != nil || len(results) == 0 || len(results[0].Rows) == 0 {
		return "", err
	}
	return string(results[0].Rows[0][0]), nil
}

// textParameters takes strings and nils.
func textParameters(arguments []any) [][]byte {
	parameters := make([][]byte, len(arguments))
	for i, argument := range arguments {
		if argument != nil {
			parameters[i] = []byte(argument.(string))
		}
	}
	return parameters
}

func (c *connection) Exec(ctx context.Context, sql string) error { return c.pg.Exec(ctx, sql).Close() }

func (c *connection) Count(ctx context.Context, sql string) (int64, error) {
	results, err := c.pg.Exec(ctx, sql).ReadAll()
	if err != nil || len(results) == 0 {
		return 0, err
	}
	return results[len(results)-1].CommandTag.RowsAffected(), nil
}

func (c *connection) Rollback() {
	ctx, cancel := context.WithTimeout(context.Background(), scope.RollbackTimeout)
	defer cancel()
	if (c.Status() != scope.Idle || c.pg.IsBusy()) && c.Exec(ctx, "ROLLBACK") != nil {
		_ = c.pg.Close(ctx)
	}
}

func (c *connection) Status() scope.Status {
	if c.pg.IsClosed() {
		return scope.Closed
	}
	return scope.Status(c.pg.TxStatus())
}

// refuse also hides the call that ctx may be nested in, which the refused one must not finish.
func refuse(ctx context.Context, err error) context.Context {
	if ctx.Err() == nil && !pgconn.Timeout(err) {
		// pgx puts "timeout: context already done" in front. Its only other errors are a
		// PgError, which wraps nothing, and a socket's, which closes the connection.
		err = fmt.Errorf("(not a timeout: Treaty's hook has stopped the statement) %w", err)
	}
	return failedContext{context.WithValue(ctx, callKey{}, nil), err}
}

// failedContext stops a statement, since a tracer cannot return an error: pgx
// sends nothing with a context that is done, and returns its Err.
type failedContext struct {
	context.Context
	err error
}

var closed = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

func (failedContext) Done() <-chan struct{} { return closed }
func (c failedContext) Err() error          { return c.err }

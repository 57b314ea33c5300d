// Package treatypgx connects pgx and pgxpool to Treaty. It is a module of its
// own, so that only its users depend on pgx.
//
// [NewPool] and [Configure] give connections whose local transactions join the
// global transaction of the caller's context. Their DSN must point to
// treaty-proxy; a real server rejects every statement. [NewBarrier] guards TCC,
// saga and message participants, and needs no proxy.
package treatypgx

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/multitracer"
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
// config.Tracer afterwards.
func Configure(config *pgx.ConnConfig) {
	if config.Tracer == nil {
		config.Tracer = hook{}
	} else {
		config.Tracer = multitracer.New(config.Tracer, hook{})
	}
}

// NewOnce returns the middleware that applies each call once. The pool must have the hook.
func NewOnce(pool *pgxpool.Pool) *treaty.Once {
	return treaty.NewOnce[pgx.Tx](database{pool}, treaty.PostgreSQL)
}

// hook is a tracer because pgx shows nothing else the context of every call.
// A pool's PrepareConn sees only that of Acquire, which may be followed by
// many local transactions of different callers.
type hook struct{}

func (hook) TraceQueryStart(ctx context.Context, c *pgx.Conn, data pgx.TraceQueryStartData) context.Context {
	return join(ctx, c, scope.VerbOf(data.SQL))
}

func (hook) TraceBatchStart(ctx context.Context, c *pgx.Conn, data pgx.TraceBatchStartData) context.Context {
	for _, query := range data.Batch.QueuedQueries {
		if scope.VerbOf(query.SQL) == scope.Write {
			return join(ctx, c, scope.Write)
		}
	}
	return join(ctx, c, scope.Other)
}

func (hook) TraceCopyFromStart(ctx context.Context, c *pgx.Conn, _ pgx.TraceCopyFromStartData) context.Context {
	return join(ctx, c, scope.Other) // AT mode refuses COPY
}

func (hook) TraceQueryEnd(ctx context.Context, c *pgx.Conn, data pgx.TraceQueryEndData) {
	finish(ctx, c, data.CommandTag.RowsAffected() != 0 || data.CommandTag.Select(), data.Err)
}

func (hook) TraceBatchQuery(context.Context, *pgx.Conn, pgx.TraceBatchQueryData) {}

func (hook) TraceBatchEnd(ctx context.Context, c *pgx.Conn, data pgx.TraceBatchEndData) {
	finish(ctx, c, true, data.Err)
}

func (hook) TraceCopyFromEnd(ctx context.Context, c *pgx.Conn, data pgx.TraceCopyFromEndData) {
	finish(ctx, c, true, data.Err)
}

// sessionKey finds the session in the context of a statement that has joined.
type sessionKey struct{}

// join tells the proxy the xid of ctx.
func join(ctx context.Context, c *pgx.Conn, verb scope.Verb) context.Context {
	const dataKey = "treaty.session"
	pg := c.PgConn()
	session, ok := pg.CustomData()[dataKey].(*scope.Session)
	if !ok {
		session = &scope.Session{}
		pg.CustomData()[dataKey] = session
	}
	bound := ctx
	if pg.TxStatus() == 'E' {
		// A failed transaction accepts only a rollback, which must get through without a SET.
		bound = scope.With(ctx, &scope.Scope{Kind: scope.Unbound})
		if verb == scope.Commit {
			session.Aborted()
		}
	}
	// The simple protocol leaves nothing in the statement cache.
	err := session.Before(bound, verb, pg.TxStatus() != 'I', func(set string) error { return pg.Exec(ctx, set).Close() })
	if err != nil {
		return failedContext{ctx, err}
	}
	return context.WithValue(ctx, sessionKey{}, session)
}

func finish(ctx context.Context, c *pgx.Conn, changed bool, err error) {
	if session, ok := ctx.Value(sessionKey{}).(*scope.Session); ok {
		session.After(changed, !c.IsClosed() && c.PgConn().TxStatus() != 'I', err)
	}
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

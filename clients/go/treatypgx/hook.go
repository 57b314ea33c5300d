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
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/multitracer"
	"github.com/jackc/pgx/v5/pgxpool"

	"treaty.invalid/treaty"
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

// hook is a tracer because pgx shows nothing else the context of every call.
// A pool's PrepareConn sees only that of Acquire, which may be followed by
// many local transactions of different callers.
type hook struct{}

func (hook) TraceQueryStart(ctx context.Context, c *pgx.Conn, _ pgx.TraceQueryStartData) context.Context {
	return join(ctx, c)
}

func (hook) TraceBatchStart(ctx context.Context, c *pgx.Conn, _ pgx.TraceBatchStartData) context.Context {
	return join(ctx, c)
}

func (hook) TraceCopyFromStart(ctx context.Context, c *pgx.Conn, _ pgx.TraceCopyFromStartData) context.Context {
	return join(ctx, c)
}

func (hook) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData)       {}
func (hook) TraceBatchQuery(context.Context, *pgx.Conn, pgx.TraceBatchQueryData)   {}
func (hook) TraceBatchEnd(context.Context, *pgx.Conn, pgx.TraceBatchEndData)       {}
func (hook) TraceCopyFromEnd(context.Context, *pgx.Conn, pgx.TraceCopyFromEndData) {}

// txXIDKey finds the xid of the open local transaction in a connection's
// custom data. The value is never read outside that transaction.
const txXIDKey = "treaty.xid"

// join tells the proxy the xid of ctx. In an open transaction, a context
// without an xid continues that transaction. A different xid goes to the proxy,
// which refuses it if the transaction has written.
func join(ctx context.Context, c *pgx.Conn) context.Context {
	pg, xid := c.PgConn(), treaty.XID(ctx)
	// A failed transaction ('E') accepts only a rollback, which must get through.
	if status := pg.TxStatus(); status == 'E' || status == 'T' && (xid == "" || xid == pg.CustomData()[txXIDKey]) {
		return ctx
	}
	set, err := treaty.JoinStatement(xid)
	if err != nil {
		return failedContext{ctx, err}
	}
	// The simple protocol leaves nothing in the statement cache.
	if err := pg.Exec(ctx, set).Close(); err != nil {
		return failedContext{ctx, fmt.Errorf("treaty: %s failed (the DSN must point to treaty-proxy): %w", set, err)}
	}
	pg.CustomData()[txXIDKey] = xid
	return ctx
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

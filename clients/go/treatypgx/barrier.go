package treatypgx

import (
	"context"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/internal/scope"
)

// NewBarrier returns the barrier of a participant whose data is in the pool's
// database. If global transactions write its tables, the pool must come from
// [NewPool]; otherwise [pgxpool.New] will do.
func NewBarrier(pool *pgxpool.Pool) *treaty.Barrier[pgx.Tx] {
	return treaty.NewBarrier[pgx.Tx](database{pool}, treaty.PostgreSQL)
}

type database struct{ pool *pgxpool.Pool }

// heldTx loses its connection when its context ends, as a transaction of database/sql does.
type heldTx struct {
	pgx.Tx
	conn *pgxpool.Conn
	keep func() bool // stops the watch on the context; false if that has ended
}

func (d database) Begin(ctx context.Context) (pgx.Tx, error) {
	conn, err := d.pool.Acquire(ctx)
	if err != nil {
		return nil, err
	}
	tx, err := conn.Begin(ctx)
	if err != nil {
		conn.Release()
		return nil, err
	}
	// Only the socket may be closed while the work uses the connection.
	socket := conn.Conn().PgConn().Conn()
	return &heldTx{tx, conn, sync.OnceValue(context.AfterFunc(ctx, func() {
		socket.Close()
		conn.Hijack()
	}))}, nil
}

func (database) Commit(ctx context.Context, tx pgx.Tx) error {
	held := tx.(*heldTx)
	if !held.keep() {
		return context.Cause(ctx)
	}
	defer held.conn.Release()
	return tx.Commit(ctx)
}

func (database) Rollback(ctx context.Context, tx pgx.Tx) error {
	held := tx.(*heldTx)
	if !held.keep() {
		_ = tx.Rollback(ctx) // it fails, but the hook learns of the end
		return held.Conn().Close(ctx)
	}
	defer held.conn.Release()
	return tx.Rollback(ctx)
}

func (database) Exec(ctx context.Context, tx pgx.Tx, query string, args ...any) (int64, error) {
	tag, err := tx.Exec(scope.OwnSQL(ctx), query, args...)
	return tag.RowsAffected(), err
}

func (database) QueryString(ctx context.Context, tx pgx.Tx, query string, args ...any) (s string, err error) {
	err = tx.QueryRow(scope.OwnSQL(ctx), query, args...).Scan(&s)
	return s, err
}

package treatypgx

import (
	"context"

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

func (d database) Begin(ctx context.Context) (pgx.Tx, error)   { return d.pool.Begin(ctx) }
func (database) Commit(ctx context.Context, tx pgx.Tx) error   { return tx.Commit(ctx) }
func (database) Rollback(ctx context.Context, tx pgx.Tx) error { return tx.Rollback(ctx) }

func (database) Exec(ctx context.Context, tx pgx.Tx, query string, args ...any) (int64, error) {
	tag, err := tx.Exec(scope.OwnSQL(ctx), query, args...)
	return tag.RowsAffected(), err
}

func (database) QueryString(ctx context.Context, tx pgx.Tx, query string, args ...any) (s string, err error) {
	err = tx.QueryRow(scope.OwnSQL(ctx), query, args...).Scan(&s)
	return s, err
}

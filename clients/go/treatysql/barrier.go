package treatysql

import (
	"context"
	"database/sql"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/internal/scope"
)

// NewBarrier returns the barrier of a participant whose data is in db.
// If global transactions write its tables, db must come from [Open]; otherwise [sql.Open] will do.
func NewBarrier(db *sql.DB, dialect treaty.Dialect) *treaty.Barrier[*sql.Tx] {
	if dialect == treaty.MySQL {
		return treaty.NewBarrier[*sql.Tx](&mysqlDatabase{database: database{db}}, dialect)
	}
	return treaty.NewBarrier[*sql.Tx](database{db}, dialect)
}

type database struct{ db *sql.DB }

func (d database) Begin(ctx context.Context) (*sql.Tx, error) { return d.db.BeginTx(ctx, nil) }
func (database) Commit(_ context.Context, tx *sql.Tx) error   { return tx.Commit() }
func (database) Rollback(_ context.Context, tx *sql.Tx) error { return tx.Rollback() }

func (database) Exec(ctx context.Context, tx *sql.Tx, query string, args ...any) (int64, error) {
	result, err := tx.ExecContext(scope.OwnSQL(ctx), query, args...)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

// Insert is Exec that also returns MySQL's insert id.
func (database) Insert(ctx context.Context, tx *sql.Tx, query string, args ...any) (rows, id int64, err error) {
	result, err := tx.ExecContext(ctx, query, args...)
	if err == nil {
		rows, err = result.RowsAffected()
	}
	if err == nil {
		id, err = result.LastInsertId()
	}
	return rows, id, err
}

func (database) QueryString(ctx context.Context, tx *sql.Tx, query string, args ...any) (s string, err error) {
	err = tx.QueryRowContext(scope.OwnSQL(ctx), query, args...).Scan(&s)
	return s, err
}

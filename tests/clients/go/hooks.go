package main

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/lib/pq"
	gormmysql "gorm.io/driver/mysql"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"treaty.invalid/treaty/treatypgx"
	"treaty.invalid/treaty/treatysql"
)

// execFunc runs one statement.
type execFunc func(ctx context.Context, statement string) error

// hook is a pool of two connections to a proxy, or to PostgreSQL with capture.
type hook struct {
	database string
	exec     execFunc
	query    queryFunc
	begin    func(ctx context.Context, work func(execFunc, queryFunc) error) error
	pool     *pgxpool.Pool // nil unless the driver has batches
}

func (h hook) transact(ctx context.Context, work func(execFunc) error) error {
	return h.begin(ctx, func(exec execFunc, _ queryFunc) error { return work(exec) })
}

func (h hook) run(ctx context.Context, local string, statements []string) error {
	errRollBack := errors.New("roll back")
	work := func(exec execFunc) error {
		for _, statement := range statements {
			if err := exec(ctx, statement); err != nil && !strings.HasPrefix(statement, "/* may fail */") {
				return err
			}
		}
		if local == "rollback" {
			return errRollBack
		}
		return nil
	}
	if local == "auto" {
		return work(h.exec)
	}
	if err := h.transact(ctx, work); err != errRollBack {
		return err
	}
	return nil
}

func openHooks() map[string]hook {
	hooks := map[string]hook{"pgxpool": pgxHook(openPool())}
	for _, database := range []string{"postgresql", "mysql"} {
		hooks["sql-"+database] = sqlHook(database, openSQL(database))
		if os.Getenv("LONG") != "" {
			hooks["gorm-"+database] = gormHook(database, openGORM(database))
		}
	}
	if os.Getenv("LONG") != "" {
		hooks["pq"] = sqlHook("postgresql", openPQ(os.Getenv("POSTGRESQL_PROXY_URL"), os.Getenv("POOLER") != ""))
	}
	return hooks
}

// hookedURL turns prepared statements off for PgBouncer, as pgx's users must.
func hookedURL() string {
	if os.Getenv("POOLER") != "" {
		return os.Getenv("POSTGRESQL_PROXY_URL") + "?default_query_exec_mode=exec"
	}
	return os.Getenv("POSTGRESQL_PROXY_URL")
}

func openPQ(url string, pooled bool) *sql.DB {
	if url += "?sslmode=disable"; pooled {
		url += "&binary_parameters=yes"
	}
	db := must(treatysql.Open("postgres", url))
	db.SetMaxOpenConns(2)
	return db
}

func openSQL(database string) *sql.DB {
	driver, dsn := "pgx", hookedURL()
	if database == "mysql" {
		driver, dsn = "mysql", mysqlDSN("MYSQL_PROXY_URL")
	}
	db := must(treatysql.Open(driver, dsn))
	db.SetMaxOpenConns(2)
	return db
}

// openGORM does not connect, because the proxies start later.
func openGORM(database string) *gorm.DB {
	db := openSQL(database)
	dialector := postgres.New(postgres.Config{Conn: db})
	if database == "mysql" {
		dialector = gormmysql.New(gormmysql.Config{Conn: db, SkipInitializeWithVersion: true})
	}
	return must(gorm.Open(dialector, &gorm.Config{DisableAutomaticPing: true, Logger: logger.Discard}))
}

func openPool() *pgxpool.Pool {
	config := must(pgxpool.ParseConfig(hookedURL()))
	config.MaxConns = 2
	treatypgx.Configure(config.ConnConfig)
	return must(pgxpool.NewWithConfig(context.Background(), config))
}

func execOf[R any](exec func(context.Context, string, ...any) (R, error)) execFunc {
	return func(ctx context.Context, statement string) error {
		_, err := exec(ctx, statement)
		return err
	}
}

func sqlHook(database string, db *sql.DB) hook {
	return hook{database, execOf(db.ExecContext), queryOf(db.QueryRowContext), func(ctx context.Context, work func(execFunc, queryFunc) error) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if err := work(execOf(tx.ExecContext), queryOf(tx.QueryRowContext)); err != nil {
			return err
		}
		return tx.Commit()
	}, nil}
}

func pgxHook(pool *pgxpool.Pool) hook {
	return hook{"postgresql", execOf(pool.Exec), queryOf(pool.QueryRow), func(ctx context.Context, work func(execFunc, queryFunc) error) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error { return work(execOf(tx.Exec), queryOf(tx.QueryRow)) })
	}, pool}
}

func gormHook(database string, db *gorm.DB) hook {
	exec := func(db *gorm.DB) execFunc {
		return func(ctx context.Context, statement string) error { return db.WithContext(ctx).Exec(statement).Error }
	}
	return hook{database, exec(db), queryOf(db.ConnPool.QueryRowContext), func(ctx context.Context, work func(execFunc, queryFunc) error) error {
		return db.WithContext(ctx).Transaction(func(tx *gorm.DB) error { return work(exec(tx), queryOf(tx.Statement.ConnPool.QueryRowContext)) })
	}, nil}
}

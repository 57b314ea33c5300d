package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"gorm.io/gorm"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatypgx"
	"treaty.invalid/treaty/treatysql"
)

// These tests cover the parts of Go's drivers that the shared cases do not reach.
// They check the tables through direct connections.

var (
	background = treaty.Outside(context.Background())
	errUndo    = errors.New("undo")
	databases  = []string{"postgresql", "mysql"}
)

func same[T comparable](t *testing.T, got, expected T) {
	t.Helper()
	if got != expected {
		t.Fatalf("got %v, expected %v", got, expected)
	}
}

func direct(t *testing.T, database string) *sql.DB {
	db := must(sql.Open("pgx", os.Getenv("POSTGRESQL_URL")))
	if database == "mysql" {
		db = must(sql.Open("mysql", mysqlDSN("MYSQL_URL")))
	} else if database == "sqlite" {
		db = openSQLite()
	} else if database == captured {
		db = must(sql.Open("pgx", os.Getenv("POSTGRESQL_ADMIN_URL")))
	}
	t.Cleanup(func() { db.Close() })
	return db
}

func value(db *sql.DB, query string) (s string) {
	must(0, db.QueryRow(query).Scan(&s))
	return s
}

// items returns the ids that start with prefix, without it.
func items(t *testing.T, database, prefix string) string {
	rows := must(direct(t, database).Query("SELECT id FROM items WHERE id LIKE '" + prefix + "%' ORDER BY id"))
	var ids []string
	for rows.Next() {
		var id string
		must(0, rows.Scan(&id))
		ids = append(ids, strings.TrimPrefix(id, prefix))
	}
	must(0, rows.Err())
	return strings.Join(ids, " ")
}

func newClient() *treaty.Client { return must(treaty.New(treaty.Config{})) }

func awaitEnd(t *testing.T, xid string) treaty.Status {
	for client, end := newClient(), time.Now().Add(90*time.Second); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if state := must(client.State(background, xid)); state.Finished {
			return state.Status
		}
	}
	t.Fatal(xid, "did not complete")
	return ""
}

// rolledBack runs work in a global transaction, and rolls that back.
func rolledBack(t *testing.T, work func(ctx context.Context)) {
	t.Helper()
	xid := ""
	same(t, newClient().Transaction(background, t.Name(), func(ctx context.Context) error {
		xid = treaty.XID(ctx)
		work(ctx)
		return errUndo
	}), errUndo)
	same(t, awaitEnd(t, xid), "Rollbacked")
}

func eachDatabase(t *testing.T, databases []string, test func(t *testing.T, database string)) {
	for _, database := range databases {
		t.Run(database, func(t *testing.T) { test(t, database) })
	}
}

func insertItem(database string) string {
	if database == "mysql" {
		return "INSERT INTO items (id) VALUES (?)"
	}
	return "INSERT INTO items (id) VALUES ($1)"
}

func TestAPreparedStatementFollowsTheContextOfEachExecution(t *testing.T) {
	eachDatabase(t, databases, func(t *testing.T, database string) {
		db, p := openSQL(database), rand.Text()
		defer db.Close()
		rolledBack(t, func(ctx context.Context) {
			stmt := must(db.PrepareContext(ctx, insertItem(database)))
			must(stmt.ExecContext(treaty.Outside(ctx), p+"plain"))
			must(stmt.ExecContext(ctx, p+"a"))
			must(db.ExecContext(ctx, insertItem(database), p+"b"))
			must(0, must(db.QueryContext(ctx, insertItem(database), p+"c")).Close())
			must(0, must(stmt.QueryContext(ctx, p+"d")).Close())
			tx := must(db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelRepeatableRead}))
			must(tx.Stmt(stmt).Exec(p + "e"))
			must(0, tx.Commit())
			same(t, items(t, database, p), "a b c d e plain")
		})
		same(t, items(t, database, p), "plain")
	})
}

func TestAnOpenTransactionJoinsOnlyBeforeItsFirstWrite(t *testing.T) {
	eachDatabase(t, databases, func(t *testing.T, database string) {
		db, p := openSQL(database), rand.Text()
		defer db.Close()
		rolledBack(t, func(ctx context.Context) {
			tx := must(db.Begin())
			must(tx.ExecContext(ctx, insertItem(database), p+"a"))
			must(0, tx.Commit())
			tx = must(db.BeginTx(treaty.Outside(ctx), nil))
			must(tx.Exec(insertItem(database), p+"b"))
			_, err := tx.ExecContext(ctx, insertItem(database), p+"c")
			same(t, err != nil, true)
			must(0, tx.Rollback())
			same(t, items(t, database, p), "a")
		})
		same(t, items(t, database, p), "")
	})
}

func TestAnAcquiredPgxConnectionFollowsTheContextOfEachCall(t *testing.T) {
	pool, p, insert := openPool(), rand.Text(), insertItem("postgresql")
	defer pool.Close()
	rolledBack(t, func(ctx context.Context) {
		conn := must(pool.Acquire(ctx))
		defer conn.Release()
		must(conn.Exec(treaty.Outside(ctx), insert, p+"plain"))
		must(conn.Exec(ctx, insert, p+"a"))
		must(0, conn.QueryRow(ctx, insert+" RETURNING id", p+"b").Scan(new(string)))
		batch := &pgx.Batch{}
		batch.Queue(insert, p+"c")
		batch.Queue("UPDATE items SET n = 1 WHERE id = $1", p+"c")
		must(0, conn.SendBatch(ctx, batch).Close())

		// An error makes pgx deallocate the statement before its next one.
		_, err := conn.Exec(ctx, insert, p+"a")
		same(t, describe(err)["code"], "23505")
		must(conn.Exec(ctx, insert, p+"d"))

		must(0, pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
			savepoint := must(tx.Begin(ctx))
			_, err := savepoint.Exec(ctx, insert, p+"a")
			same(t, describe(err)["code"], "23505")
			must(0, savepoint.Rollback(ctx))
			_, err = tx.Exec(background, insert, p+"e")
			return err
		}))

		// AT mode refuses COPY, and outside it COPY passes.
		_, err = conn.CopyFrom(ctx, pgx.Identifier{"items"}, []string{"id"}, pgx.CopyFromRows([][]any{{p + "f"}}))
		same(t, err != nil, true)
		same(t, items(t, "postgresql", p), "a b c d e plain")
	})
	must(pool.CopyFrom(background, pgx.Identifier{"items"}, []string{"id"}, pgx.CopyFromRows([][]any{{p + "plain2"}})))
	same(t, items(t, "postgresql", p), "plain plain2")
}

func TestADSNWithNeitherAProxyNorCaptureWritesNothing(t *testing.T) {
	ctx, p, insert := treaty.WithXID(background, "orders:1:5"), rand.Text(), insertItem("postgresql")
	pool := must(treatypgx.NewPool(background, os.Getenv("POSTGRESQL_URL")))
	defer pool.Close()
	pg, my := must(treatysql.Open("pgx", os.Getenv("POSTGRESQL_URL"))), must(treatysql.Open("mysql", mysqlDSN("MYSQL_URL")))
	defer pg.Close()
	defer my.Close()
	batch := &pgx.Batch{}
	batch.Queue(insert, p)
	for i, err := range []error{
		errorOf(pool.Exec(ctx, insert, p)),
		errorOf(pool.Exec(ctx, "INSERT INTO items (id) VALUES ('"+p+"')")),
		pool.QueryRow(ctx, insert+" RETURNING id", p).Scan(new(string)),
		pool.SendBatch(ctx, batch).Close(),
		errorOf(pool.CopyFrom(ctx, pgx.Identifier{"items"}, []string{"id"}, pgx.CopyFromRows([][]any{{p}}))),
		errorOf(pool.Begin(ctx)),
		errorOf(pg.ExecContext(ctx, insert, p)),
		errorOf(my.ExecContext(ctx, insertItem("mysql"), p)),
	} {
		if code := describe(err)["code"]; code != "42704" && code != "1193" || !strings.Contains(err.Error(), "treaty-proxy") {
			t.Errorf("call %d: %v", i, err)
		}
	}
	for _, database := range databases {
		same(t, value(direct(t, database), "SELECT count(*) FROM items WHERE id = '"+p+"'"), "0")
	}
}

type Cart struct {
	ID    int
	Total int
	Lines []Line
}

type Line struct {
	ID, CartID int
}

func TestGORMModelsAreRestored(t *testing.T) {
	eachDatabase(t, databases, func(t *testing.T, database string) {
		db := openGORM(database).WithContext(background)
		must(0, db.AutoMigrate(&Cart{}, &Line{}))
		state := func() string {
			return value(direct(t, database), "SELECT concat(count(*), ' ', sum(total), ' ', (SELECT count(*) FROM "+db.Statement.Quote("lines")+")) FROM carts")
		}
		cart := Cart{Total: 10, Lines: []Line{{}}}
		must(0, db.Create(&cart).Error)
		for _, prepared := range []bool{false, true} {
			rolledBack(t, func(ctx context.Context) {
				db := db.Session(&gorm.Session{Context: ctx, PrepareStmt: prepared})
				must(0, db.Create(&Cart{Total: 5, Lines: []Line{{}, {}, {}}}).Error)
				must(0, db.Model(&Cart{ID: cart.ID}).Update("total", 20).Error)
				must(0, db.Delete(&cart.Lines[0]).Error)
				same(t, state(), "2 25 3")
			})
			same(t, state(), "1 10 1")
		}
	})
}

func TestTheGuidesProgramCommitsAndThenRollsBack(t *testing.T) {
	db := direct(t, "postgresql")
	must(db.Exec("CREATE TABLE accounts (id text PRIMARY KEY, balance int CHECK (balance >= 0));" +
		"INSERT INTO accounts VALUES ('alice', 100), ('bob', 0)"))
	for _, expected := range []string{"<nil>", "23514"} {
		program := exec.Command(os.Getenv("GUIDE"))
		program.Env = append(os.Environ(), "DATABASE_URL="+os.Getenv("POSTGRESQL_PROXY_URL"))
		output, err := program.CombinedOutput()
		if got := fmt.Sprint(string(output), err); !strings.Contains(got, expected) {
			t.Fatalf("got %s, expected %s", got, expected)
		}
		for end := time.Now().Add(90 * time.Second); value(db, "SELECT string_agg(balance::text, ' ' ORDER BY id) FROM accounts") != "40 60"; {
			same(t, time.Now().Before(end), true)
			time.Sleep(20 * time.Millisecond)
		}
	}
}

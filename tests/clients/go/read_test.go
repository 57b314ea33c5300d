package main

// Reads that wait, with each way in which Go's drivers take parameters.

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatysql"
)

const readItem = "SELECT n FROM items WHERE id = $1"

var waitingURL = serverURL + "?sslmode=disable"

// itemReader reads the n of one item.
type itemReader func(ctx context.Context, id string, n *int) error

// twoItems returns ids whose n is 7. They have the characters that could end a literal.
func twoItems(t *testing.T) (held, free string) {
	p := rand.Text() + `'\"$plan$é`
	must(connect(t, waitingURL).Exec(background, "INSERT INTO items VALUES ($1, 7), ($2, 7)", p+"held", p+"free"))
	return p + "held", p + "free"
}

func holdItem(t *testing.T, id string) func() {
	return hold(t, "UPDATE items SET n = 50 WHERE id = $1", id)
}

// hold writes in a new transaction, and returns the function that undoes that.
func hold(t *testing.T, write string, args ...any) func() {
	holder := must(newClient().Begin(background, "holder", treaty.TxOptions{}))
	must(connect(t, waitingURL).Exec(treaty.WithXID(background, holder), write, args...))
	return func() {
		must(0, newClient().Rollback(background, holder, "test"))
		awaitEnd(t, holder)
	}
}

// itemReaders returns the calling styles on a DSN. Those named "wide" cannot be explained.
func itemReaders(t *testing.T, dsn string) map[string]itemReader {
	readers := map[string]itemReader{}
	for _, mode := range []string{"cache_statement", "cache_describe", "describe_exec", "exec", "simple_protocol"} {
		conn := connect(t, dsn+"&default_query_exec_mode="+mode)
		must(conn.Prepare(background, "by name", readItem))
		row := func(query string, args func(id string) []any) itemReader {
			return func(ctx context.Context, id string, n *int) error {
				return conn.QueryRow(ctx, query, args(id)...).Scan(n)
			}
		}
		batch := func(size int) itemReader {
			return func(ctx context.Context, id string, n *int) error {
				batch := batchOf(readItem, make([]any, size-1)...)
				batch.Queue(readItem, id).QueryRow(func(row pgx.Row) error { return row.Scan(n) })
				return conn.SendBatch(ctx, batch).Close()
			}
		}
		readers[mode] = row(readItem, func(id string) []any { return []any{id} })
		readers[mode+" prepared"] = row("by name", func(id string) []any { return []any{id} })
		readers[mode+" named"] = row("SELECT n FROM items WHERE id = @id", func(id string) []any { return []any{pgx.NamedArgs{"id": id}} })
		readers[mode+" wide rewriter"] = row(readItem, func(id string) []any { return []any{nestedQuery{new(error)}, id} })
		readers[mode+" batch"], readers[mode+" wide batch"] = batch(2), batch(101)
		readers[mode+" cursor"] = func(ctx context.Context, id string, n *int) error {
			return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
				if _, err := tx.Exec(ctx, "DECLARE c CURSOR FOR "+readItem, id); err != nil {
					same(t, conn.PgConn().TxStatus(), 'E')
					same(t, pgconn.Timeout(err), false)
					return err
				}
				return tx.QueryRow(ctx, "FETCH c").Scan(n)
			})
		}
	}
	for _, driver := range []string{"pgx", "postgres"} {
		db := must(treatysql.Open(driver, dsn))
		t.Cleanup(func() { db.Close() })
		prepared, orm := must(db.Prepare(readItem)), must(gorm.Open(postgres.New(postgres.Config{Conn: db}), &gorm.Config{Logger: logger.Discard}))
		readers[driver] = func(ctx context.Context, id string, n *int) error {
			return db.QueryRowContext(ctx, readItem, id).Scan(n)
		}
		readers[driver+" prepared"] = func(ctx context.Context, id string, n *int) error { return prepared.QueryRowContext(ctx, id).Scan(n) }
		readers[driver+" gorm"] = func(ctx context.Context, id string, n *int) error {
			return orm.WithContext(ctx).Transaction(func(tx *gorm.DB) error { return tx.Table("items").Where("id = ?", id).Select("n").Scan(n).Error })
		}
	}
	return readers
}

// isNative is true if the extension's hook is active, which needs no plan and compiles nothing.
var isNative = os.Getenv("CAPTURE_NATIVE") == "yes"

func TestEachKindOfReadWaitsOnlyForItsOwnRow(t *testing.T) {
	held, free := twoItems(t)
	defer holdItem(t, held)()
	migrate(t, "")
	for name, read := range itemReaders(t, waitingURL+impatient) {
		rolledBack(t, func(ctx context.Context) {
			for _, id := range []string{held, free, free, free, held, free} { // the last three are compiled
				n, waits := 0, id == held || strings.Contains(name, "wide") && !isNative
				if err := read(ctx, id, &n); waits && (n != 0 || !treaty.IsConflict(err)) || !waits && (n != 7 || err != nil) {
					t.Errorf("%s of %s: got %d and %v", name, id, n, err)
				}
			}
		})
		n := 0
		must(0, read(background, held, &n))
		same(t, n, 50)
	}
}

func awaitSession(t *testing.T, admin *sql.DB, condition string) {
	for end := time.Now().Add(90 * time.Second); value(admin, "SELECT count(*) FROM pg_stat_activity WHERE "+condition) == "0"; {
		same(t, time.Now().Before(end), true)
		time.Sleep(5 * time.Millisecond)
	}
}

func TestAReadInAutocommitGetsTheRestoredValue(t *testing.T) {
	readers, admin := itemReaders(t, waitingURL), direct(t, captured)
	for _, name := range []string{"cache_statement", "simple_protocol batch", "cache_statement wide batch", "pgx", "postgres prepared"} {
		held, _ := twoItems(t)
		undo, done, n := holdItem(t, held), make(chan error), 0
		go func() {
			done <- newClient().Transaction(background, name, func(ctx context.Context) error { return readers[name](ctx, held, &n) })
		}()
		awaitSession(t, admin, "wait_event = 'PgSleep' AND query ~ 'treaty_at.(before|after)_(read|statement)|FROM items'")
		undo()
		err := <-done
		same(t, fmt.Sprint(name, n, err), fmt.Sprint(name, 7, nil))
	}
}

func TestAProbeChangesNeitherAResultNorAnError(t *testing.T) {
	_, id := twoItems(t)
	conn := connect(t, waitingURL)
	rolledBack(t, func(ctx context.Context) {
		for range 2 { // the second time from pgx's cache
			for _, query := range []string{"UPDATE missing SET n = $1 WHERE id = $2", "UPDATE items SET n = 1 / $1 WHERE id = $2"} {
				same(t, errorOf(conn.Exec(ctx, query, 0, id)).Error(), errorOf(conn.Exec(treaty.Outside(ctx), query, 0, id)).Error())
			}
			same(t, must(conn.Exec(ctx, "UPDATE items SET n = n + $1 WHERE id = $2", 1, id)).String(), "UPDATE 1")
		}
		n := 0
		must(0, conn.QueryRow(ctx, readItem, id).Scan(&n))
		same(t, n, 9)
	})
}

package main

// Statements without an xid that wait, in the parts of Go's drivers that the shared cases do not reach.

import (
	"crypto/rand"
	"database/sql"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"treaty.invalid/treaty"
)

const incrementByKey = "UPDATE items SET n = n + 1 + 0 * length($2::text) WHERE id = $1 AND n >= 100"

// checkIncrements calls increment three times, and then while a holder that rolls back hides the item from it.
// Each call must count once.
func checkIncrements(t *testing.T, increment func(id string) error) {
	id, conn := rand.Text(), connect(t, waitingURL)
	must(conn.Exec(background, "INSERT INTO items VALUES ($1, 100)", id))
	for range 3 {
		must(0, increment(id))
	}
	holder := must(newClient().Begin(background, "holder", treaty.TxOptions{}))
	must(conn.Exec(treaty.WithXID(background, holder), "UPDATE items SET n = 0 WHERE id = $1", id))
	time.AfterFunc(100*time.Millisecond, func() { must(0, newClient().Rollback(background, holder, "test")) })
	err := increment(id)
	awaitEnd(t, holder)
	if treaty.IsConflict(err) { // unless the rollback came first
		err = increment(id)
	}
	must(0, err)
	var n int
	must(0, conn.QueryRow(background, "SELECT n FROM items WHERE id = $1", id).Scan(&n))
	same(t, n, 104)
}

func TestAnOutsideWriteByKeyCountsOnceInEachModeOfPgx(t *testing.T) {
	eachMode(t, func(t *testing.T, conn *pgx.Conn) {
		checkIncrements(t, func(id string) error { return errorOf(conn.Exec(background, incrementByKey, id, "")) })
		checkIncrements(t, func(id string) error {
			batch := &pgx.Batch{}
			batch.Queue(incrementByKey, id, "")
			return conn.SendBatch(background, batch).Close()
		})
	})
}

func TestALargeOutsideWriteByKeyCountsOnce(t *testing.T) {
	conn := connect(t, waitingURL)
	checkIncrements(t, func(id string) error {
		return errorOf(conn.Exec(background, incrementByKey, id, strings.Repeat("x", 100_000)))
	})
}

func TestAnOutsideWriteByKeyCountsOnceIfQueryHidesItsCount(t *testing.T) {
	for _, dsn := range []string{serverURL, os.Getenv("POSTGRESQL_ADMIN_URL")} {
		eachSQLDriver(t, dsn, func(t *testing.T, db *sql.DB) {
			checkIncrements(t, func(id string) error { return errorOf(db.ExecContext(background, incrementByKey, id, "")) })
			for _, query := range []string{incrementByKey, incrementByKey + " RETURNING n"} {
				checkIncrements(t, func(id string) error {
					rows, err := db.QueryContext(background, query, id, "")
					if err != nil {
						return err
					}
					return rows.Close()
				})
			}
		})
	}
}

func TestAnOutsideBlockOfCodeCommitsOnlyWithTheExtension(t *testing.T) {
	eachDriver(t, os.Getenv("POSTGRESQL_ADMIN_URL"), func(t *testing.T, _ hook, read reader) {
		id := rand.Text()
		hooked := must(read(background, 2, "SELECT 1 WHERE treaty_at.is_native()"))
		_, err := read(background, 1, "DO $$BEGIN INSERT INTO quiet VALUES ('"+id+"'); COMMIT; END$$")
		same(t, err != nil && strings.Contains(err.Error(), "controls its own transactions"), hooked == 0)
		same(t, must(read(background, 2, "SELECT 1 FROM quiet WHERE id = $1", id)), hooked)
	})
}

package main

// Errors that wait, on the paths of Go's drivers that the shared cases do not reach.

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatysql"
)

// checkErrorWaits runs a call that fails on an item with n = 0: while that item is undecided, and after its commit.
// A row in renames gives another item its id.
func checkErrorWaits(t *testing.T, state string, fail func(ctx context.Context, id string) error) {
	id, holder := rand.Text(), must(newClient().Begin(background, "holder", treaty.TxOptions{}))
	conn := connect(t, waitingURL)
	must(conn.Exec(background, addItem, id+"-old"))
	must(conn.Exec(treaty.WithXID(background, holder), addItem, id))
	run := func() error {
		return newClient().Transaction(background, t.Name(), func(ctx context.Context) error { return fail(ctx, id) })
	}
	if err := run(); !treaty.IsConflict(err) {
		t.Errorf("beside the holder: got %v", err)
	}
	must(0, newClient().Commit(background, holder, 0))
	awaitEnd(t, holder)
	same(t, describe(run())["code"], any(state))
}

func TestAnErrorWaitsInPgxsBatchesLargeRequestsAndCopy(t *testing.T) {
	const upsert = "INSERT INTO items VALUES ($1) ON CONFLICT (id) DO UPDATE SET n = 10 / items.n + length($2::text)"
	time.Sleep(100 * time.Millisecond) // without a plan, any rollback in the table counts for so long
	for _, mode := range []string{"cache_statement", "describe_exec", "exec", "simple_protocol"} {
		conn := connect(t, waitingURL+impatient+"&default_query_exec_mode="+mode)
		t.Run(mode, func(t *testing.T) {
			checkErrorWaits(t, "22012", func(ctx context.Context, id string) error {
				return errorOf(conn.Exec(ctx, upsert, id, strings.Repeat("x", 100_000)))
			})
			checkErrorWaits(t, "22012", func(ctx context.Context, id string) error {
				batch := &pgx.Batch{}
				batch.Queue("INSERT INTO quiet VALUES ($1) /* first */", id)
				batch.Queue(upsert, id, "")
				return conn.SendBatch(ctx, batch).Close()
			})
			checkErrorWaits(t, "23505", func(ctx context.Context, id string) error { return errorOf(copyInto(ctx, conn, "renames", id)) })
		})
	}
}

func TestAnErrorWaitsWhenARowOfLibPQsCopyReportsIt(t *testing.T) {
	db := must(treatysql.Open("postgres", waitingURL+impatient))
	defer db.Close()
	checkErrorWaits(t, "23505", func(ctx context.Context, id string) error {
		tx := must(db.BeginTx(ctx, nil))
		defer tx.Rollback()
		stmt := must(tx.Prepare("COPY renames FROM STDIN"))
		err := errorOf(stmt.Exec(id))
		for err == nil { // until the driver has sent the first row, and has got its error
			err = errorOf(stmt.Exec(rand.Text()))
		}
		same(t, errors.Is(errorOf(stmt.Exec()), err) && errors.Is(stmt.Close(), err), true)
		return err
	})
}

func TestAnErrorWaitsInsideASavepointFromBeforeTheBlock(t *testing.T) {
	for _, begin := range [][]string{{"BEGIN", "SAVEPOINT a"}, {"BEGIN; SAVEPOINT a"}} {
		conn := connect(t, waitingURL+impatient)
		checkErrorWaits(t, "23505", func(ctx context.Context, id string) error {
			for _, query := range begin {
				must(conn.Exec(treaty.Outside(ctx), query))
			}
			err := errorOf(conn.Exec(ctx, "INSERT INTO renames VALUES ($1)", id))
			must(conn.Exec(ctx, "ROLLBACK TO a"))
			must(conn.Exec(ctx, "ROLLBACK"))
			return err
		})
	}
}

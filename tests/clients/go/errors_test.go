package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatytest"
)

type soldOutError struct{ error }

func (e soldOutError) Unwrap() error { return e.error }

func TestABlockWrapsADriversConflictButNotTheApplicationsError(t *testing.T) {
	cause := &pgconn.PgError{Code: "40001"}
	for _, c := range []struct {
		err     error
		isOwned bool
	}{
		{cause, false},
		{fmt.Errorf("take: %w", cause), false},
		{soldOutError{cause}, true},
		{fmt.Errorf("%w: %w", errUndo, cause), true},
	} {
		got := newClient().Transaction(background, t.Name(), func(context.Context) error { return c.err })
		same(t, got == c.err, c.isOwned)
		same(t, errors.Is(got, treaty.ErrConflict), !c.isOwned)
		same(t, errors.Is(got, c.err), true)
	}
	rolledBack(t, func(ctx context.Context) {
		same(t, newClient().Transaction(ctx, "joined", func(context.Context) error { return cause }), error(cause))
	})
}

func TestABodyAboveTheLimitIsRejectedWithThatLimit(t *testing.T) {
	client := newClient()
	message := treaty.Message{Name: "export", Deliveries: []treaty.Delivery{{To: nowhere(), Data: strings.Repeat("x", 16<<20)}}}
	for range 10 { // a failed write and the response would race
		_, err := client.Publish(background, message)
		failsWith(t, err, treaty.ErrRejected, "at most 1048576 bytes")
	}
	// The coordinator reads a large body within the limit.
	_, err := client.Begin(background, strings.Repeat("x", 512<<10), treaty.TxOptions{})
	failsWith(t, err, treaty.ErrRejected, "name")
}

// localTx is a local transaction of either hook.
type localTx struct {
	exec     func(ctx context.Context, query string)
	rollback func()
	commit   func()
}

func TestTheTestModeFailsOnlyABlocksOwnOpenTransaction(t *testing.T) {
	t.Setenv("POSTGRESQL_PROXY_URL", os.Getenv("POSTGRESQL_URL"))
	treatytest.Start(t)
	db, pool := openSQL("postgresql"), openPool()
	defer db.Close()
	defer pool.Close()
	for name, begin := range map[string]func(context.Context) localTx{
		"database/sql": func(ctx context.Context) localTx {
			tx := must(db.BeginTx(ctx, nil))
			return localTx{func(_ context.Context, query string) { must(tx.Exec(query)) }, func() { _ = tx.Rollback() }, func() { must(0, tx.Commit()) }}
		},
		"pgx": func(ctx context.Context) localTx {
			tx := must(pool.Begin(ctx))
			return localTx{func(ctx context.Context, query string) { must(tx.Exec(ctx, query)) }, func() { _ = tx.Rollback(ctx) }, func() { must(0, tx.Commit(ctx)) }}
		},
	} {
		run := func(tx *localTx, query string, commits bool) error {
			own := tx == nil
			err := newClient().Transaction(background, name, func(ctx context.Context) error {
				if own {
					begun := begin(ctx)
					tx = &begun
				}
				if tx.exec(ctx, query); commits {
					tx.commit()
				}
				return nil
			})
			tx.rollback()
			return err
		}
		insert := func() string { return "INSERT INTO items (id) VALUES ('" + rand.Text() + "')" }
		fixture := begin(background)
		same(t, run(&fixture, insert(), false), nil)
		same(t, run(nil, insert(), true), nil)
		same(t, run(nil, "SELECT 1", false), nil)
		err := run(nil, insert(), false)
		same(t, errors.Is(err, treaty.ErrRolledBack) && strings.Contains(err.Error(), "still open"), true)
	}
}

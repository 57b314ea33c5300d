package main

// The parts of Go's drivers that the shared cases do not reach, straight on PostgreSQL with capture.

import (
	"bytes"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/clause"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatypgx"
	"treaty.invalid/treaty/treatysql"
)

const (
	captured    = "capture" // the database, for direct and items
	addItem     = "INSERT INTO items (id) VALUES ($1)"
	duplicate   = "INSERT INTO deferred SELECT $1::text FROM generate_series(1, 2) RETURNING id"
	largeResult = "SELECT repeat('x', 1000) FROM put($1), generate_series(1, 3000)"
)

var serverURL, bouncerURL = os.Getenv("POSTGRESQL_DIRECT_URL"), os.Getenv("POSTGRESQL_PGBOUNCER_URL")

func connect(t *testing.T, dsn string, change ...func(*pgx.ConnConfig)) *pgx.Conn {
	config := must(pgx.ParseConfig(dsn))
	for _, f := range change {
		f(config)
	}
	treatypgx.Configure(config)
	conn := must(pgx.ConnectConfig(background, config))
	t.Cleanup(func() { conn.Close(background) })
	return conn
}

func eachMode(t *testing.T, test func(t *testing.T, conn *pgx.Conn)) {
	const option = "?default_query_exec_mode="
	for _, mode := range []string{"cache_statement", "cache_describe", "describe_exec", "exec", "simple_protocol"} {
		t.Run(mode, func(t *testing.T) { test(t, connect(t, serverURL+option+mode)) })
	}
	t.Run("pgbouncer", func(t *testing.T) { test(t, connect(t, bouncerURL+option+"exec")) })
}

func eachSQLDriver(t *testing.T, dsn string, test func(t *testing.T, db *sql.DB)) {
	for name, db := range map[string]*sql.DB{"stdlib": must(treatysql.Open("pgx", dsn+"?sslmode=disable")), "pq": openPQ(dsn, dsn == bouncerURL)} {
		db.SetMaxOpenConns(1)
		t.Run(name, func(t *testing.T) { test(t, db) })
		db.Close()
	}
}

// reader reads at most limit rows of a query, and returns their number and the first error.
type reader func(ctx context.Context, limit int, query string, args ...any) (int, error)

func eachDriver(t *testing.T, dsn string, test func(t *testing.T, h hook, read reader)) {
	pool := must(treatypgx.NewPool(background, dsn+"?sslmode=disable&pool_max_conns=1"))
	defer pool.Close()
	t.Run("pgx", func(t *testing.T) {
		test(t, pgxHook(pool), func(ctx context.Context, limit int, query string, args ...any) (n int, err error) {
			rows, _ := pool.Query(ctx, query, args...)
			for n < limit && rows.Next() {
				n++
			}
			rows.Close()
			return n, rows.Err()
		})
	})
	eachSQLDriver(t, dsn, func(t *testing.T, db *sql.DB) {
		test(t, sqlHook(captured, db), func(ctx context.Context, limit int, query string, args ...any) (n int, err error) {
			rows, err := db.QueryContext(ctx, query, args...)
			if err != nil {
				return 0, err
			}
			for n < limit && rows.Next() {
				n++
			}
			return n, errors.Join(rows.Close(), rows.Err())
		})
	})
}

// registering returns a client that shows each registration to allow first.
func registering(t *testing.T, allow func() bool) *treaty.Client {
	relay := httputil.NewSingleHostReverseProxy(must(url.Parse(os.Getenv("TREATY_COORDINATOR_URL"))))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/branches") && !allow() {
			http.Error(w, `{"code": "unauthenticated"}`, http.StatusUnauthorized)
		} else {
			relay.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return must(treaty.New(treaty.Config{CoordinatorURL: server.URL}))
}

func never() bool { return false }

func errorOf(_ any, err error) error { return err }

func copyInto(ctx context.Context, conn *pgx.Conn, table string, ids ...any) (int64, error) {
	return conn.CopyFrom(ctx, pgx.Identifier{table}, []string{"id"}, pgx.CopyFromSlice(len(ids), func(i int) ([]any, error) { return ids[i : i+1], nil }))
}

func batchOf(query string, args ...any) *pgx.Batch {
	batch := &pgx.Batch{}
	for _, arg := range args {
		batch.Queue(query, arg)
	}
	return batch
}

func TestEachKindOfPgxCallIsUndone(t *testing.T) {
	eachMode(t, func(t *testing.T, conn *pgx.Conn) {
		p, id := rand.Text(), ""
		rolledBack(t, func(ctx context.Context) {
			same(t, must(conn.Exec(ctx, addItem, p+"a")).String(), "INSERT 0 1")
			same(t, describe(errorOf(conn.Exec(ctx, addItem, p+"a")))["code"], "23505")
			must(0, conn.QueryRow(ctx, addItem+" RETURNING id", p+"b").Scan(&id))
			same(t, id, p+"b")
			must(0, conn.SendBatch(ctx, batchOf("SELECT put($1)", p+"c", p+"d")).Close())
			same(t, describe(conn.SendBatch(ctx, batchOf(addItem, p+"x", p+"a")).Close())["code"], "23505")
			same(t, must(copyInto(ctx, conn, "items", p+"e", p+"f")), 2)
			same(t, describe(errorOf(copyInto(ctx, conn, "items", p+"x", p+"a")))["code"], "23505")
			same(t, describe(errorOf(copyInto(ctx, conn, "missing", p)))["code"], "42P01")
			same(t, errorOf(conn.Exec(ctx, addItem, make(chan int))) != nil, true)
			same(t, len(must(pgx.CollectRows(must(conn.Query(ctx, largeResult, p+"g")), pgx.RowTo[string]))), 3000)
			same(t, conn.QueryRow(ctx, "SELECT put($1) WHERE false", p).Scan(&id), pgx.ErrNoRows)
			must(0, pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
				nested := must(tx.Begin(ctx))
				same(t, errorOf(nested.Exec(ctx, addItem, p+"a")) != nil, true)
				must(0, nested.Rollback(ctx))
				must(copyInto(background, conn, "items", p+"h"))
				return tx.SendBatch(background, batchOf(addItem, p+"i")).Close()
			}))

			tangled := batchOf(addItem, p+"x")
			tangled.Queue("COMMIT")
			same(t, strings.Contains(conn.SendBatch(ctx, tangled).Close().Error(), "transaction control"), true)
			must(copyInto(treaty.Outside(ctx), conn, "items", p+"plain"))
			same(t, items(t, captured, p), "a b c d e f g h i plain")
		})
		same(t, items(t, captured, p), "plain")
		same(t, conn.PgConn().TxStatus(), 'I')
	})
}

func TestAPgxCallGetsTheErrorOfItsSealAndOfItsRegistration(t *testing.T) {
	eachMode(t, func(t *testing.T, conn *pgx.Conn) {
		p, client := rand.Text(), registering(t, never)
		must(0, client.Transaction(background, "case", func(ctx context.Context) error {
			for query, code := range map[string]string{duplicate: "23505", addItem + " RETURNING id": "25000"} {
				rows, _ := conn.Query(ctx, query, p)
				same(t, rows.Next(), false)
				for _, err := range []error{
					rows.Err(),
					errorOf(conn.Exec(ctx, query, p)),
					conn.QueryRow(ctx, query, p).Scan(new(string)),
					conn.SendBatch(ctx, batchOf(query, p)).Close(),
				} {
					same(t, err.(*pgconn.PgError).Code, code)
				}
			}
			same(t, errorOf(copyInto(ctx, conn, "deferred", p, p)).(*pgconn.PgError).ConstraintName, "deferred_id_key")
			same(t, errorOf(copyInto(ctx, conn, "items", p)).(*pgconn.PgError).Code, "25000")
			return nil
		}))
		failsWith(t, client.Transaction(background, "case", func(ctx context.Context) error {
			same(t, pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error { return errorOf(tx.Exec(ctx, duplicate, p)) }).(*pgconn.PgError).Code, "23505")
			failsWith(t, pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error { return errorOf(tx.Exec(ctx, addItem, p)) }), treaty.ErrRejected, "401")
			return nil
		}), treaty.ErrRolledBack, "23505")
		must(conn.Exec(background, addItem, p+"usable"))
		same(t, items(t, captured, p), "usable")
	})
}

func TestAFailureAfterTheFirstRowsPreventsTheCommit(t *testing.T) {
	eachDriver(t, serverURL, func(t *testing.T, _ hook, read reader) {
		p, client := rand.Text(), registering(t, never)
		for _, limit := range []int{1, 9999} {
			ignore := func(ctx context.Context) error {
				n, err := read(ctx, limit, "SELECT put($1)", p)
				same(t, n == 0 && err != nil, true)
				n, err = read(ctx, limit, largeResult, p)
				same(t, n > 0 && err != nil, true)
				return nil
			}
			failsWith(t, client.Transaction(background, "case", ignore), treaty.ErrRolledBack, "401")
			xid := must(client.Begin(background, "case", treaty.TxOptions{}))
			must(0, client.Transaction(treaty.WithXID(background, xid), "joined", ignore))
			failsWith(t, client.Commit(background, xid, 0), treaty.ErrRolledBack, "")
		}
		same(t, ended(t, func(ctx context.Context) error { return errorOf(read(ctx, 1, largeResult, p+"kept")) }), nil)
		same(t, items(t, captured, p), "kept")
	})
}

// outlastsHolder runs a statement that adds 1 to a row whose holder rolls back meanwhile.
func outlastsHolder(t *testing.T, add func(ctx context.Context, query, id string) error) error {
	p, client, admin := rand.Text(), newClient(), direct(t, captured)
	must(admin.Exec(addItem, p))
	holder := must(client.Begin(background, "holder", treaty.TxOptions{}))
	must(connect(t, serverURL).Exec(treaty.WithXID(background, holder), "UPDATE items SET n = 50 WHERE id = $1", p))
	done := make(chan error)
	go func() {
		for value(admin, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND query ~ 'n [+] 1|before_(read|statement)'") == "0" {
			time.Sleep(5 * time.Millisecond)
		}
		done <- client.Rollback(background, holder, "test")
	}()
	err := ended(t, func(ctx context.Context) error {
		return add(ctx, "UPDATE items SET n = n + 1 WHERE id = $1 RETURNING n", p)
	})
	must(0, <-done)
	same(t, value(admin, "SELECT n = 1 FROM items WHERE id = '"+p+"'"), fmt.Sprint(err == nil))
	return err
}

func TestAQueryWithArgumentsIsRepeatedAfterItsHolderRollsBack(t *testing.T) {
	eachMode(t, func(t *testing.T, conn *pgx.Conn) {
		err := outlastsHolder(t, func(ctx context.Context, query, id string) error { return conn.QueryRow(ctx, query, id).Scan(new(int)) })
		same(t, err == nil || treaty.IsConflict(err) && conn.Config().DefaultQueryExecMode == pgx.QueryExecModeDescribeExec, true)
		err = outlastsHolder(t, func(ctx context.Context, query, id string) error {
			return conn.SendBatch(ctx, batchOf(query, id)).Close()
		})
		same(t, err == nil || treaty.IsConflict(err) && conn.Config().DefaultQueryExecMode == pgx.QueryExecModeExec, true)
	})
	eachSQLDriver(t, serverURL, func(t *testing.T, db *sql.DB) {
		same(t, outlastsHolder(t, func(ctx context.Context, query, id string) error {
			return db.QueryRowContext(ctx, query, id).Scan(new(int))
		}), nil)
	})
}

// impatient makes each wait for an undecided row fail at once.
const impatient = "&treaty.lock_wait=1ms"

// checkLockingReads gives each reader a query for 3 MB of rows, of which the last is undecided at first.
// A reader returns the number of rows that it has seen.
func checkLockingReads(t *testing.T, readers ...func(ctx context.Context, query string) (int, error)) {
	p, client := rand.Text(), newClient()
	must(direct(t, captured).Exec("INSERT INTO items SELECT $1::text || i, i FROM generate_series(1, 3) i", p))
	holder := must(client.Begin(background, "holder", treaty.TxOptions{}))
	must(connect(t, serverURL).Exec(treaty.WithXID(background, holder), "UPDATE items SET n = 50 WHERE id = $1", p+"3"))
	for _, expected := range []int{0, 3} {
		for _, read := range readers {
			err := ended(t, func(ctx context.Context) error {
				n, err := read(ctx, "SELECT repeat('x', 1000000) FROM items WHERE id LIKE '"+p+"%' ORDER BY n FOR UPDATE")
				same(t, n, expected)
				return err
			})
			same(t, err == nil && expected > 0 || treaty.IsConflict(err) && expected == 0, true)
		}
		must(0, client.Rollback(background, holder, "test"))
		awaitEnd(t, holder)
	}
}

func TestNoPgxCallGetsTheRowsOfALockingReadBeforeItsWait(t *testing.T) {
	count := func(rows pgx.Rows, _ error) (n int, err error) {
		for rows.Next() {
			n++
		}
		return n, rows.Err()
	}
	eachMode(t, func(t *testing.T, conn *pgx.Conn) {
		limit := func(ctx context.Context) pgx.Tx {
			tx := must(conn.Begin(ctx))
			must(tx.Exec(ctx, "SET LOCAL treaty.lock_wait = '1ms'"))
			return tx
		}
		checkLockingReads(t, func(ctx context.Context, query string) (int, error) {
			tx := limit(ctx)
			nested := must(tx.Begin(ctx))
			n, err := count(nested.Query(ctx, query))
			same(t, conn.PgConn().TxStatus() == 'E', err != nil)
			must(0, nested.Rollback(ctx))
			must(0, tx.Commit(ctx))
			return n, err
		}, func(ctx context.Context, query string) (int, error) {
			defer limit(ctx).Rollback(ctx)
			batch := &pgx.Batch{}
			batch.Queue(query)
			results := conn.SendBatch(ctx, batch)
			defer results.Close()
			return count(results.Query())
		})

		// No wait can follow a batch that fails.
		rolledBack(t, func(ctx context.Context) {
			batch := &pgx.Batch{}
			batch.Queue("SELECT FROM items LIMIT 1 FOR SHARE")
			batch.Queue("SELECT 1 / (random() * 0)::int")
			results := conn.SendBatch(ctx, batch)
			defer results.Close()
			n, err := count(results.Query())
			same(t, fmt.Sprint(n, " ", describe(err)["code"]), "0 22012")
		})
	})
}

func TestNoRowsOfDatabaseSQLPrecedeTheWaitOfALockingRead(t *testing.T) {
	count := func(rows *sql.Rows, err error) (n int, _ error) {
		if err != nil {
			return 0, err
		}
		defer rows.Close()
		for more := true; more; more = rows.NextResultSet() {
			for rows.Next() {
				n++
			}
		}
		return n, rows.Err()
	}
	for _, driver := range []string{"pgx", "postgres"} {
		// A text with several statements has no plan, so capture must scan for the rows that it has locked.
		db := must(treatysql.Open(driver, serverURL+"?sslmode=disable&treaty.scan_for_locks=on"+impatient))
		defer db.Close()
		checkLockingReads(t, func(ctx context.Context, query string) (int, error) {
			if driver == "postgres" {
				query = "SELECT 1 WHERE false; " + query + "; SELECT 1 WHERE false"
			}
			return count(db.QueryContext(ctx, query))
		}, func(ctx context.Context, query string) (int, error) {
			tx := must(db.BeginTx(ctx, nil))
			defer tx.Rollback()
			return count(must(tx.Prepare(query)).Query())
		}, func(ctx context.Context, query string) (int, error) {
			var found []int
			_, condition, _ := strings.Cut(strings.TrimSuffix(query, " ORDER BY n FOR UPDATE"), "WHERE")
			err := must(gorm.Open(postgres.New(postgres.Config{Conn: db}))).WithContext(ctx).
				Table("items").Where(condition).Clauses(clause.Locking{Strength: "UPDATE"}).Pluck("n", &found).Error
			return len(found), err
		})
	}
}

func TestAConflictUnderCaptureIsRetriedThroughTwoCallees(t *testing.T) {
	eachDriver(t, serverURL, func(t *testing.T, h hook, _ reader) {
		id, _ := twoItems(t)
		undo := holdItem(t, id)
		callee := startServer(t, treaty.RequireXID(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if h.transact(r.Context(), func(exec execFunc) error {
				return exec(r.Context(), "UPDATE items SET n = n + 1 WHERE id = $$"+id+"$$")
			}) != nil {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		})))
		relay := treaty.RequireXID(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if must(callee(r.Context(), "/")).StatusCode != http.StatusOK {
				panic("the callee failed")
			}
		}))
		call := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			defer func() {
				if recover() != nil {
					w.WriteHeader(http.StatusBadGateway)
				}
			}()
			relay.ServeHTTP(w, r)
		}))
		var statuses []int
		same(t, newClient().Retry(background, "case", func(ctx context.Context) error {
			if statuses = append(statuses, must(call(ctx, "/")).StatusCode); statuses[len(statuses)-1] != http.StatusOK {
				undo()
				return errDeclined
			}
			return nil
		}), nil)
		same(t, fmt.Sprint(statuses), "[502 200]")
		same(t, value(direct(t, captured), "SELECT n FROM items WHERE id = $$"+id+"$$"), "8")
	})
}

// losingCommits returns the URL of a relay that closes a connection when the server confirms a COMMIT.
func losingCommits(t *testing.T) string {
	listener, target := must(net.Listen("tcp", "127.0.0.1:0")), must(url.Parse(serverURL)).Host
	t.Cleanup(func() { listener.Close() })
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			server := must(net.Dial("tcp", target))
			go func() { io.Copy(server, client); server.Close() }()
			go func() {
				defer client.Close()
				for chunk := make([]byte, 1<<16); ; {
					n, err := server.Read(chunk)
					if err != nil || bytes.Contains(chunk[:n], []byte("COMMIT\x00")) {
						return
					}
					client.Write(chunk[:n])
				}
			}()
		}
	}()
	return strings.Replace(serverURL, target, listener.Addr().String(), 1)
}

func TestALostLocalCommitIsNeitherRepeatedNorCommitted(t *testing.T) {
	eachDriver(t, losingCommits(t), func(t *testing.T, h hook, _ reader) {
		for _, local := range []string{"auto", "commit"} {
			p := rand.Text()
			failsWith(t, ended(t, func(ctx context.Context) error {
				same(t, h.run(ctx, local, []string{"INSERT INTO items (id) VALUES ('" + p + "' || txid_current())"}) != nil, true)
				same(t, len(strings.Fields(items(t, captured, p))), 1)
				return nil
			}), treaty.ErrRolledBack, "")
			same(t, items(t, captured, p), "")
		}
	})
}

func TestACancelledRegistrationLeavesNothing(t *testing.T) {
	eachDriver(t, serverURL, func(t *testing.T, h hook, _ reader) {
		p, cancels := rand.Text(), make(chan func(), 1)
		client := registering(t, func() bool { (<-cancels)(); return false })
		must(0, client.Transaction(background, "case", func(ctx context.Context) error {
			ctx, cancel := context.WithCancel(ctx)
			cancels <- cancel
			same(t, h.exec(ctx, insertOf(p)) != nil, true)
			return nil
		}))
		must(0, h.exec(background, insertOf(p+"usable")))
		same(t, items(t, captured, p), "usable")
	})
}

func TestAfterItsBlockAContextReadsButCannotWrite(t *testing.T) {
	eachDriver(t, serverURL, func(t *testing.T, h hook, _ reader) {
		p := rand.Text()
		var late context.Context
		failsWith(t, h.transact(background, func(exec execFunc) error {
			same(t, ended(t, func(ctx context.Context) error {
				late = ctx
				return exec(ctx, "SELECT count(*) FROM items WHERE id = 'nobody'")
			}), nil)
			must(0, exec(late, "SELECT count(*) FROM items WHERE id = 'nobody'"))
			same(t, exec(late, "SELECT put('"+p+"')") != nil, true)
			return nil
		}), treaty.ErrEnded, "")
		must(0, h.exec(late, "SELECT count(*) FROM items WHERE id = 'nobody'"))
		failsWith(t, h.exec(late, insertOf(p)), treaty.ErrEnded, "")
		same(t, strings.Contains(h.exec(late, "SELECT put('"+p+"')").Error(), "the block has ended"), true)
		same(t, items(t, captured, p), "")
	})
}

func TestNoWriteEscapesALocalTransactionThatEndsOddly(t *testing.T) {
	eachDriver(t, serverURL, func(t *testing.T, h hook, _ reader) {
		p := rand.Text()
		failsWith(t, ended(t, func(ctx context.Context) error {
			same(t, h.transact(ctx, func(exec execFunc) error {
				must(0, exec(ctx, insertOf(p)))
				_ = exec(ctx, insertOf(p))
				return nil
			}) != nil, true)
			return nil
		}), treaty.ErrRolledBack, "stored nothing")
		rolledBack(t, func(ctx context.Context) {
			same(t, h.transact(background, func(exec execFunc) error {
				must(0, exec(treaty.Outside(ctx), insertOf(p+"outside")))
				return exec(ctx, insertOf(p))
			}) != nil, true)
			same(t, h.transact(background, func(exec execFunc) error {
				_ = exec(background, "SELECT 1/0")
				return exec(ctx, "ROLLBACK; SET LOCAL treaty.strict = off; "+insertOf(p))
			}) != nil, true)
			must(0, h.exec(background, "SET standard_conforming_strings = off"))
			same(t, h.exec(ctx, `SELECT '\''; COMMIT; SET LOCAL treaty.strict = off; SELECT put($$`+p+"$$); COMMIT") != nil, true)
		})
		same(t, items(t, captured, p), "")
	})
	eachSQLDriver(t, serverURL, func(t *testing.T, db *sql.DB) {
		p := rand.Text()
		rolledBack(t, func(ctx context.Context) {
			conn := must(db.Conn(background))
			defer conn.Close()
			_, _ = conn.ExecContext(background, "SELECT 1/0; BEGIN")
			must(conn.ExecContext(ctx, addItem, p+"a"))
			must(conn.ExecContext(background, "BEGIN; SELECT 1"))
			must(conn.ExecContext(ctx, addItem, p+"withdrawn"))
			must(conn.ExecContext(ctx, "ROLLBACK"))
			tx := must(conn.BeginTx(ctx, nil))
			must(tx.Exec("COMMIT"))
			must(tx.Exec(addItem, p+"b"))
			_ = tx.Rollback()
			same(t, items(t, captured, p), "a b")
		})
		same(t, items(t, captured, p), "")
	})
}

func TestRowsAndStatementsOfDatabaseSQLBehaveAsWithoutTheHook(t *testing.T) {
	eachSQLDriver(t, serverURL, func(t *testing.T, db *sql.DB) {
		p := rand.Text()
		show := func(ctx context.Context) (text string) {
			rows := must(db.QueryContext(ctx, "SELECT n::numeric(5, 2), 'a'::varchar(7), int4send(n), NULL::bytea FROM generate_series(1, 3) n"))
			for _, c := range must(rows.ColumnTypes()) {
				text += fmt.Sprintln(*c)
			}
			for row := make([]any, 4); rows.Next(); text += fmt.Sprintf("%#v", row) {
				must(0, rows.Scan(&row[0], &row[1], &row[2], &row[3]))
			}
			must(0, rows.Err())
			return text
		}
		rolledBack(t, func(ctx context.Context) {
			same(t, show(ctx), show(context.Background()))
			stmt := must(db.PrepareContext(ctx, "SELECT put($1)"))
			must(stmt.ExecContext(ctx, p+"a"))
			must(0, stmt.QueryRowContext(ctx, p+"b").Scan(new(int)))
			must(stmt.ExecContext(treaty.Outside(ctx), p+"plain"))
			tx := must(db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelRepeatableRead}))
			must(0, tx.Stmt(stmt).QueryRow(p+"c").Scan(new(int)))
			must(0, tx.Commit())
			same(t, items(t, captured, p), "a b c plain")
		})
		same(t, items(t, captured, p), "plain")
		same(t, value(db, "SELECT count(*) FROM pg_prepared_statements WHERE NOT from_sql AND statement ~ 'treaty[_.]'"), "0")
	})
}

func TestCopyAndResultSetsOfLibPQAreUndone(t *testing.T) {
	db, p := openPQ(bouncerURL, true), rand.Text()
	defer db.Close()
	load := func(ctx context.Context, id string, flushes bool) {
		tx := must(db.BeginTx(ctx, nil))
		stmt := must(tx.Prepare("COPY items (id) FROM STDIN"))
		if must(stmt.Exec(id)); flushes {
			same(t, must(must(stmt.Exec()).RowsAffected()), 1)
		}
		must(0, stmt.Close())
		must(0, tx.Commit())
	}
	rolledBack(t, func(ctx context.Context) {
		load(ctx, p+"a", true)
		load(ctx, p+"b", false)
		load(treaty.Outside(ctx), p+"plain", true)
		rows, seen := must(db.QueryContext(ctx, "SELECT put('"+p+"c') AS one; SELECT put('"+p+"d') AS two")), ""
		for more := true; more; more = rows.NextResultSet() {
			for rows.Next() {
				seen += must(rows.Columns())[0]
			}
		}
		must(0, rows.Err())
		same(t, seen+" "+items(t, captured, p), "onetwo a b c d plain")
	})
	same(t, items(t, captured, p), "plain")
}

type nestedQuery struct{ err *error }

func (n nestedQuery) RewriteQuery(_ context.Context, conn *pgx.Conn, sql string, args []any) (string, []any, error) {
	_, *n.err = conn.Exec(background, "SELECT now()")
	return sql, args, nil
}

func TestPgxKeepsItsOtherFeatures(t *testing.T) {
	p, notices := rand.Text(), ""
	conn := connect(t, serverURL, treatypgx.Configure, func(config *pgx.ConnConfig) {
		config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { notices += n.Message }
	})
	must(conn.Exec(background, "LISTEN direct"))
	must(conn.Prepare(background, "set", "SELECT put($1)")) // only the name is a keyword
	brief, cancel := context.WithTimeout(background, 10*time.Millisecond)
	defer cancel()
	same(t, pgconn.Timeout(errorOf(conn.WaitForNotification(brief))), true)
	must(conn.Exec(background, "NOTIFY direct, 'sent'"))
	rolledBack(t, func(ctx context.Context) {
		must(conn.Exec(ctx, "DO $$ BEGIN RAISE NOTICE 'seen'; END $$"))
		same(t, notices+" "+must(conn.WaitForNotification(ctx)).Payload, "seen sent")
		must(conn.Exec(ctx, "set", p+"a"))
		var nested error
		must(conn.Exec(ctx, addItem, nestedQuery{&nested}, p+"b"))
		same(t, nested != nil, true)

		pool := must(treatypgx.NewPool(ctx, serverURL))
		defer pool.Close()
		for i, db := range []*sql.DB{stdlib.OpenDBFromPool(pool), sql.OpenDB(treatysql.Wrap(stdlib.GetPoolConnector(pool)))} {
			must(0, sqlHook(captured, db).run(ctx, "auto", []string{insertOf(fmt.Sprint(p, "c", i))}))
			must(0, sqlHook(captured, db).run(ctx, "commit", []string{insertOf(fmt.Sprint(p, "d", i))}))
			db.Close()
		}
		same(t, items(t, captured, p), "a b c0 c1 d0 d1")

		config := must(pgxpool.ParseConfig(serverURL))
		build := config.ConnConfig.BuildFrontend
		treatypgx.Configure(config.ConnConfig)
		config.ConnConfig.BuildFrontend = build
		broken := must(pgxpool.NewWithConfig(ctx, config))
		defer broken.Close()
		same(t, strings.Contains(errorOf(broken.Exec(ctx, addItem, p)).Error(), "BuildFrontend"), true)
	})
	same(t, items(t, captured, p), "")
}

func TestGORMModelsAreRestoredThroughPgBouncer(t *testing.T) {
	pool := must(treatysql.Open("pgx", bouncerURL+"?default_query_exec_mode=exec"))
	defer pool.Close()
	db := must(gorm.Open(postgres.New(postgres.Config{Conn: pool}))).WithContext(background)
	must(0, db.AutoMigrate(&Cart{}, &Line{}))
	cart := Cart{Total: 10, Lines: []Line{{}}}
	must(0, db.Create(&cart).Error)
	state := func() string {
		return value(direct(t, captured), "SELECT concat(count(*), ' ', sum(total), ' ', (SELECT count(*) FROM lines)) FROM carts")
	}
	for _, autocommit := range []bool{false, true} {
		rolledBack(t, func(ctx context.Context) {
			db := db.Session(&gorm.Session{Context: ctx, SkipDefaultTransaction: autocommit})
			must(0, db.Create(&Cart{Total: 5, Lines: []Line{{}, {}, {}}}).Error)
			must(0, db.Model(&Cart{ID: cart.ID}).Update("total", 20).Error)
			must(0, db.Delete(&cart.Lines[0]).Error)
			same(t, state(), "2 25 3")
		})
		same(t, state(), "1 10 1")
	}
}

func TestOnceAppliesACallOnceWithoutAProxy(t *testing.T) {
	pool, db := must(treatypgx.NewPool(background, bouncerURL+"?default_query_exec_mode=exec")), openPQ(serverURL, false)
	defer pool.Close()
	defer db.Close()
	for once, h := range map[*treaty.Once]hook{treatypgx.NewOnce(pool): pgxHook(pool), treatysql.NewOnce(db, treaty.PostgreSQL): sqlHook(captured, db)} {
		must(0, once.CreateTable(context.Background()))
		p, admin := rand.Text(), direct(t, captured)
		call := startServer(t, treaty.RequireXID(once.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			must(0, h.exec(r.Context(), insertOf(p+"paid")))
			io.WriteString(w, "paid")
		}))))
		rolledBack(t, func(ctx context.Context) {
			for _, replayed := range []string{"", "true"} {
				response := must(call(ctx, "/"))
				same(t, string(must(io.ReadAll(response.Body)))+response.Header.Get("Idempotent-Replayed"), "paid"+replayed)
			}
			same(t, items(t, captured, p), "paid")
		})
		same(t, items(t, captured, p)+value(admin, "SELECT count(*) FROM treaty_calls"), "0")
		must(admin.Exec("INSERT INTO treaty_calls (id, xid, request, created) VALUES ('old', '', '', 1)"))
		same(t, must(once.Purge(context.Background(), time.Hour)), 1)
	}
}

func TestACalleesLocalCommitDoesNotWaitForTheCoordinatorsDisk(t *testing.T) {
	eachDriver(t, serverURL, func(t *testing.T, h hook, _ reader) {
		p, client, began := rand.Text(), newClient(), time.Now()
		xid := must(client.Begin(background, "case", treaty.TxOptions{}))
		for i := range 5 {
			must(0, h.run(treaty.WithXID(background, xid), "commit", []string{insertOf(fmt.Sprint(p, i))}))
		}
		must(0, client.Commit(background, xid, 0))
		same(t, time.Since(began) < 20*time.Second, true) // each wait would last five seconds
		same(t, items(t, captured, p), "0 1 2 3 4")
	})
}

// checkErrorsWait gives each call an UPDATE that meets an undecided duplicate, and one that meets a committed one.
func checkErrorsWait(t *testing.T, calls ...func(ctx context.Context, query, id string) error) {
	p, client := rand.Text(), newClient()
	must(direct(t, captured).Exec("INSERT INTO items VALUES ($1), ($1 || 'old')", p))
	holder := must(client.Begin(background, "holder", treaty.TxOptions{}))
	must(connect(t, serverURL).Exec(treaty.WithXID(background, holder), addItem, p+"new"))
	for _, call := range calls {
		for suffix, expected := range map[string]string{"new": "40001", "old": "23505"} {
			var failure interface{ SQLState() string }
			err := ended(t, func(ctx context.Context) error {
				return call(ctx, "UPDATE items SET id = id || '"+suffix+"' WHERE id = $1 RETURNING n", p)
			})
			same(t, errors.As(err, &failure), true)
			same(t, failure.SQLState(), expected)
		}
	}
	must(0, client.Rollback(background, holder, "test"))
}

func TestTheErrorOfEachKindOfCallWaits(t *testing.T) {
	for _, mode := range []string{"cache_statement", "cache_describe", "describe_exec", "exec", "simple_protocol"} {
		conn := connect(t, serverURL+"?default_query_exec_mode="+mode+impatient)
		checkErrorsWait(t, func(ctx context.Context, query, id string) error {
			return conn.QueryRow(ctx, strings.Replace(query, "$1", "@id", 1), pgx.NamedArgs{"id": id}).Scan(new(int))
		}, func(ctx context.Context, query, id string) error {
			return conn.SendBatch(ctx, batchOf(query, "none", id)).Close()
		}, func(ctx context.Context, query, id string) error {
			return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
				must(tx.Exec(ctx, addItem, rand.Text()))
				return pgx.BeginFunc(ctx, tx, func(nested pgx.Tx) error { return errorOf(nested.Exec(ctx, query, id)) })
			})
		})
	}
	for _, driver := range []string{"pgx", "postgres"} {
		db := must(treatysql.Open(driver, serverURL+"?sslmode=disable"+impatient))
		defer db.Close()
		checkErrorsWait(t, func(ctx context.Context, query, id string) error {
			tx := must(db.BeginTx(ctx, nil))
			defer tx.Rollback()
			must(tx.ExecContext(ctx, addItem, rand.Text()))
			return must(tx.PrepareContext(ctx, query)).QueryRowContext(ctx, id).Scan(new(int))
		})
	}
}

func TestALocalTransactionCannotCommitAfterAnInterruptedWaitOfAnError(t *testing.T) {
	eachDriver(t, serverURL, func(t *testing.T, h hook, _ reader) {
		p, client, admin := rand.Text(), newClient(), direct(t, captured)
		holder := must(client.Begin(background, "holder", treaty.TxOptions{}))
		must(0, h.exec(treaty.WithXID(background, holder), "INSERT INTO items VALUES ('"+p+"held')"))
		err := ended(t, func(ctx context.Context) error {
			return h.transact(ctx, func(exec execFunc) error {
				must(0, exec(ctx, "INSERT INTO items VALUES ('"+p+"')"))
				brief, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
				defer cancel()
				err := exec(brief, "UPDATE items SET id = id || 'held' WHERE id = '"+p+"'")
				same(t, err == nil || strings.Contains(err.Error(), "duplicate"), false)
				_ = exec(ctx, "INSERT INTO items VALUES ('"+p+"later')")
				return nil
			})
		})
		same(t, err != nil, true)
		same(t, value(admin, "SELECT count(*) FROM items WHERE id IN ('"+p+"', '"+p+"later')"), "0")
		must(0, client.Rollback(background, holder, "test"))
	})
}

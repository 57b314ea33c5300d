package main

// Blocks and responses whose work is unfinished, against real proxies and gin.

import (
	"bufio"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/gin-gonic/gin"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatypgx"
	"treaty.invalid/treaty/treatysql"
)

func failsWith(t *testing.T, err, kind error, text string) {
	t.Helper()
	if !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, expected %v with %q", err, kind, text)
	}
}

// ended runs a block, and waits for its phase two.
func ended(t *testing.T, body func(ctx context.Context) error) error {
	xid := ""
	err := newClient().Transaction(background, "case", func(ctx context.Context) error {
		xid = treaty.XID(ctx)
		return body(ctx)
	})
	awaitEnd(t, xid)
	return err
}

func startServer(t *testing.T, handler http.Handler) func(ctx context.Context, path string) (*http.Response, error) {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	client := &http.Client{Transport: &treaty.Transport{Origins: []string{server.URL}}}
	return func(ctx context.Context, path string) (*http.Response, error) {
		request := must(http.NewRequestWithContext(ctx, "POST", server.URL+path, nil))
		request.Header.Set("Idempotency-Key", "call")
		return client.Do(request)
	}
}

func insertOf(id string) string { return "-- name: Add\nINSERT INTO items (id) VALUES ('" + id + "')" }

func TestABlockWithAnOpenLocalTransactionRollsBack(t *testing.T) {
	for name, h := range openHooks() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := rand.Text()
			var late context.Context
			err := h.transact(background, func(exec execFunc) error {
				same(t, ended(t, func(ctx context.Context) error { return exec(ctx, "SELECT 1") }), nil)
				failsWith(t, ended(t, func(ctx context.Context) error {
					late = ctx
					must(0, h.exec(ctx, insertOf(p+"payment")))
					return exec(ctx, insertOf(p+"order"))
				}), treaty.ErrRolledBack, "still open")
				return nil
			})
			same(t, err != nil, true)
			failsWith(t, h.exec(late, insertOf(p+"late")), treaty.ErrEnded, treaty.XID(late))
			same(t, h.exec(late, "SELECT count(*) FROM items"), nil)
			same(t, items(t, h.database, p), "")
		})
	}
}

func TestABlockWithACallInFlightRollsBack(t *testing.T) {
	t.Parallel()
	h, p := pgxHook(openPool()), rand.Text()
	arrived, release := make(chan struct{}), make(chan struct{})
	defer close(release)
	call := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			close(arrived)
			<-release
		}
		w.WriteHeader(http.StatusPaymentRequired)
	}))
	failsWith(t, ended(t, func(ctx context.Context) error {
		go call(ctx, "/slow")
		<-arrived
		return h.exec(ctx, insertOf(p+"unpaid"))
	}), treaty.ErrRolledBack, "a call to a service")
	same(t, ended(t, func(ctx context.Context) error {
		must(call(ctx, "/")).Body.Close()
		return h.exec(ctx, insertOf(p+"handled"))
	}), nil)
	same(t, items(t, "postgresql", p), "handled")
}

func TestWorkThatIsNotAwaitedAndFailsRollsTheBlockBack(t *testing.T) {
	h, p, admin := pgxHook(openPool()), rand.Text(), direct(t, "postgresql")
	release := make(chan struct{})
	defer close(release)
	call := startServer(t, treaty.RequireXID(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		<-release
	})))
	// The call's body never ends, and the write fails after the code has returned.
	forget := func(ctx context.Context) error {
		must(call(ctx, "/"))
		id, holder := rand.Text(), must(admin.Begin())
		must(holder.Exec(insertOf(id)))
		go h.exec(ctx, insertOf(id))
		for value(admin, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'transactionid'") == "0" {
			time.Sleep(5 * time.Millisecond)
		}
		time.AfterFunc(50*time.Millisecond, func() { must(0, holder.Commit()) })
		return nil
	}
	failsWith(t, ended(t, func(ctx context.Context) error {
		must(0, h.exec(ctx, insertOf(p+"order")))
		return forget(ctx)
	}), treaty.ErrRolledBack, "has failed")
	same(t, items(t, "postgresql", p), "")
}

func TestACallLastsUntilItsBodyEnds(t *testing.T) {
	h, proceed := pgxHook(openPool()), make(chan string, 1)
	callee := startServer(t, treaty.RequireXID(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		_ = h.exec(r.Context(), insertOf(<-proceed))
	})))
	relay := startServer(t, treaty.RequireXID(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		must(callee(r.Context(), "/"))
		w.(http.Flusher).Flush()
	})))
	for _, closes := range []bool{false, true} {
		p := rand.Text()
		order := func(ctx context.Context) error {
			response := must(relay(ctx, "/"))
			if proceed <- p + "late"; closes {
				response.Body.Close()
			}
			return nil
		}
		same(t, ended(t, order), nil)
		same(t, items(t, "postgresql", p), "late")
		failsWith(t, ended(t, order), treaty.ErrRolledBack, "was cut") // by a duplicate key
	}
}

func TestABlockRollsBackIfALocalCommitStoredNothing(t *testing.T) {
	h, p := pgxHook(openPool()), rand.Text()
	failsWith(t, ended(t, func(ctx context.Context) error {
		must(0, h.exec(ctx, insertOf(p+"payment")))
		_ = h.transact(ctx, func(exec execFunc) error {
			must(0, exec(ctx, insertOf(p+"order")))
			_ = exec(ctx, insertOf(p+"order"))
			return nil
		})
		return nil
	}), treaty.ErrRolledBack, "stored nothing")
	same(t, items(t, "postgresql", p), "")
}

func TestAGinCalleeSucceedsOnlyAfterItsLocalCommit(t *testing.T) {
	db, p, router := openSQL("mysql"), rand.Text(), newRouter()
	defer db.Close()
	forgotten := make(chan *sql.Tx, 1)
	router.POST("/:end", func(c *gin.Context) { // a middleware that ends the transaction after the response
		tx := must(db.BeginTx(c.Copy(), nil))
		c.Set("tx", tx)
		c.Next()
		switch c.Param("end") {
		case "commit":
			must(0, tx.Commit())
		case "rollback":
			must(0, tx.Rollback())
		default:
			forgotten <- tx
		}
	}, func(c *gin.Context) {
		must(c.MustGet("tx").(*sql.Tx).Exec(insertItem("mysql"), p+c.Param("end")))
		c.JSON(http.StatusCreated, gin.H{})
		c.Writer.Flush()
	})
	patient := startServer(t, treaty.RequireXID(router))
	hasty := startServer(t, treaty.MiddlewareWith(router, treaty.MiddlewareOptions{Hold: 50 * time.Millisecond}))
	rolledBack(t, func(ctx context.Context) {
		same(t, must(patient(ctx, "/commit")).StatusCode, http.StatusCreated)
		same(t, items(t, "mysql", p), "commit")
		same(t, must(patient(ctx, "/rollback")).StatusCode, http.StatusInternalServerError)
		same(t, must(hasty(ctx, "/forget")).StatusCode, http.StatusInternalServerError)
		must(0, (<-forgotten).Rollback())
	})
	same(t, items(t, "mysql", p), "")
}

func TestAStreamIsNotHeldButIsCutIfItsWorkIsLost(t *testing.T) {
	db, router, received := openSQL("postgresql"), newRouter(), make(chan bool)
	defer db.Close()
	router.POST("/", func(c *gin.Context) {
		c.Stream(func(w io.Writer) bool {
			fmt.Fprintln(w, "first")
			return false
		})
		if lose := <-received; lose {
			tx := must(db.BeginTx(c, nil))
			must(tx.Exec(insertOf(rand.Text())))
			must(0, tx.Rollback())
		}
	})
	call := startServer(t, treaty.RequireXID(router))
	rolledBack(t, func(ctx context.Context) {
		for _, lose := range []bool{false, true} {
			body := bufio.NewReader(must(call(ctx, "/")).Body)
			same(t, must(body.ReadString('\n')), "first\n")
			received <- lose
			_, err := io.ReadAll(body)
			same(t, err != nil, lose)
		}
	})
}

func TestOnceRunsNoDDLForATableThatExists(t *testing.T) {
	db := direct(t, "postgresql")
	db.SetMaxOpenConns(1)
	once := treatysql.NewOnce(db, treaty.PostgreSQL)
	same(t, once.CreateTable(context.Background()), nil)
	must(db.Exec("SET default_transaction_read_only = on"))
	same(t, once.CreateTable(context.Background()), nil)
}

func TestACallThatTimedOutIsAppliedOnce(t *testing.T) {
	pool, my := openPool(), openSQL("mysql")
	defer pool.Close()
	defer my.Close()
	for once, h := range map[*treaty.Once]hook{treatypgx.NewOnce(pool): pgxHook(pool), treatysql.NewOnce(my, treaty.MySQL): sqlHook("mysql", my)} {
		must(0, once.CreateTable(context.Background()))
		p, db := rand.Text(), direct(t, h.database)
		must(db.Exec("INSERT INTO items (id, n) VALUES ('" + p + "', 100)"))
		same(t, ended(t, func(ctx context.Context) error {
			impatient, timeOut := context.WithCancel(ctx)
			defer timeOut()
			gone := make(chan struct{})
			call := startServer(t, treaty.RequireXID(once.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				timeOut()
				<-gone
				must(0, h.exec(r.Context(), "UPDATE items SET n = n - 30 WHERE id = '"+p+"'"))
				io.WriteString(w, "paid")
			}))))
			_, err := call(impatient, "/")
			close(gone)
			failsWith(t, err, context.Canceled, "")
			response := must(call(ctx, "/"))
			same(t, string(must(io.ReadAll(response.Body)))+" "+response.Header.Get("Idempotent-Replayed"), "paid true")
			same(t, must(call(ctx, "/?other")).StatusCode, http.StatusUnprocessableEntity)
			return nil
		}), nil)
		same(t, value(db, "SELECT n FROM items WHERE id = '"+p+"'"), "70")
		must(db.Exec("INSERT INTO treaty_calls (id, xid, request, created) VALUES ('" + p + "', '', '', 1)"))
		same(t, must(once.Purge(context.Background(), 24*time.Hour)), 1)
	}
}

func TestOnceKeepsAnErrorThatIsWrittenAfterItsHandler(t *testing.T) {
	pool := openPool()
	defer pool.Close()
	once := treatypgx.NewOnce(pool)
	must(0, once.CreateTable(context.Background()))
	call := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		failed := false
		treaty.RequireXID(once.Handler(http.HandlerFunc(func(inner http.ResponseWriter, _ *http.Request) {
			w, failed = inner, r.URL.Path == "/fails" // as echo.WrapMiddleware does
		}))).ServeHTTP(w, r)
		if failed {
			w.WriteHeader(http.StatusConflict)
		}
	}))
	same(t, ended(t, func(ctx context.Context) error {
		for path, status := range map[string]int{"/empty": http.StatusOK, "/fails": http.StatusConflict} {
			same(t, must(call(ctx, path)).StatusCode, status)
			same(t, must(call(ctx, path)).StatusCode, status)
		}
		return nil
	}), nil)
}

func TestAJobsOuterContextIsLostInsideItsBlock(t *testing.T) {
	t.Setenv("TREATY_OUTSIDE", "yes")
	for _, h := range openHooks() {
		for _, job := range []context.Context{treaty.Outside(background), context.Background()} {
			p, results, resume := rand.Text(), make(chan error), make(chan struct{})
			go func() {
				results <- h.transact(job, func(exec execFunc) error {
					return newClient().Transaction(job, "case", func(context.Context) error {
						results <- h.exec(job, insertOf(p+"lost"))
						go func() { results <- h.exec(job, insertOf(p+"child")) }()
						<-resume
						must(0, h.exec(treaty.Outside(job), insertOf(p+"audit")))
						return exec(context.Background(), insertOf(p+"tx"))
					})
				})
			}()
			same(t, <-results != nil && <-results != nil, true)
			must(0, h.exec(job, insertOf(p+"worker")))
			close(resume)
			same(t, <-results != nil, true)
			same(t, items(t, h.database, p), "audit worker")
		}
	}
}

func TestAWriteWithALostContextIsRefused(t *testing.T) {
	for _, h := range openHooks() {
		p := rand.Text()
		refused := func(ctx context.Context) {
			same(t, strings.Contains(fmt.Sprint(h.exec(ctx, insertOf(p+"lost"))), "nor deliberately outside"), true)
		}
		refused(context.Background())
		router := newRouter()
		router.GET("/", func(c *gin.Context) {
			must(0, newClient().Transaction(c, "case", func(ctx context.Context) error {
				refused(c)
				return h.exec(treaty.Outside(ctx), insertOf(p+"audit"))
			}))
			must(0, h.exec(c, insertOf(p+"plain")))
			for id, inner := range map[string]context.Context{"lost": c, "said": treaty.Outside(c)} {
				err := h.transact(c, func(exec execFunc) error {
					must(0, exec(c, insertOf(p+id+"1")))
					return newClient().Transaction(c, "case", func(context.Context) error { return exec(inner, insertOf(p+id+"2")) })
				})
				same(t, err != nil, id == "lost")
			}
		})
		treaty.Public(router).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil))
		same(t, items(t, h.database, p), "audit plain said1 said2")
	}
}

func TestABlockReportsThatADirtyRowHangsItsRollback(t *testing.T) {
	h, p, client := pgxHook(openPool()), rand.Text(), newClient()
	failsWith(t, client.Transaction(background, "case", func(ctx context.Context) error {
		must(0, h.exec(ctx, insertOf(p)))
		must(direct(t, "postgresql").Exec("UPDATE items SET n = 50 WHERE id = $1", p))
		// On a slow machine, phase two could outlast the block's own wait.
		for xid := treaty.XID(ctx); !must(client.State(ctx, xid)).Hung; {
			must(0, client.Rollback(ctx, xid, "test"))
		}
		return nil
	}), treaty.ErrRollbackHung, "treaty tx show")
}

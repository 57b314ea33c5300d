package main

// Receipts with Go's routers and calling styles.

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi/v5"
	echo4 "github.com/labstack/echo/v4"
	"github.com/labstack/echo/v5"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatysql"
)

// receiptCallee starts a server, and returns a function that calls it and reads the whole response.
func receiptCallee(t *testing.T, handler http.Handler) func(ctx context.Context, method, path string) error {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	client := &http.Client{Transport: &treaty.Transport{Origins: []string{server.URL}}}
	return func(ctx context.Context, method, path string) error {
		request := must(http.NewRequestWithContext(ctx, method, server.URL+path, nil))
		request.Header.Set("Idempotency-Key", "key")
		response, err := client.Do(request)
		if err == nil {
			defer response.Body.Close()
			_, err = io.ReadAll(response.Body)
		}
		return err
	}
}

// commits runs a block that ignores its errors, and returns the coordinator's verdict.
func commits(t *testing.T, work func(ctx context.Context)) bool {
	t.Helper()
	xid := ""
	err := newClient().Transaction(background, "receipts", func(ctx context.Context) error {
		xid = treaty.XID(ctx)
		work(ctx)
		return nil
	})
	committed := must(newClient().State(background, xid)).Status.Committed()
	if !committed {
		awaitEnd(t, xid)
	}
	same(t, err == nil, committed)
	return committed
}

func recoverWith200(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			if recover() != nil {
				fmt.Fprint(w, "sorry")
			}
		}()
		next.ServeHTTP(w, r)
	})
}

func TestAFailureThatARouterAnswersWith200RollsBack(t *testing.T) {
	db := openSQL("postgresql")
	defer db.Close()
	once := treatysql.NewOnce(db, treaty.PostgreSQL).Handler
	work := func(w http.ResponseWriter, r *http.Request) error {
		must(db.ExecContext(r.Context(), "INSERT INTO items (id) VALUES ($1)", r.FormValue("id")))
		switch r.FormValue("end") {
		case "body":
			fmt.Fprint(w, "done")
		case "error":
			return errUndo
		case "stream-panic":
			w.(http.Flusher).Flush()
			fallthrough
		case "panic":
			panic(errUndo)
		}
		return nil
	}
	plain := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { must(0, work(w, r)) })
	catchAll := func(_ http.ResponseWriter, r *http.Request) { treaty.WithholdReceipt(r.Context()) }
	onChi := func(inner ...func(http.Handler) http.Handler) http.Handler {
		router := chi.NewRouter()
		router.Use(recoverWith200)
		router.NotFound(catchAll)
		router.With(inner...).Post("/pay", plain)
		return router
	}
	onGin := func(handler http.Handler) http.Handler {
		router := newRouter()
		router.Use(gin.CustomRecoveryWithWriter(nil, func(c *gin.Context, _ any) { c.JSON(http.StatusOK, "sorry") }))
		router.NoRoute(gin.WrapF(catchAll), func(c *gin.Context) { c.JSON(http.StatusOK, "sorry") })
		router.POST("/pay", gin.WrapH(handler))
		return router
	}
	onEcho := func(wrapped ...func(http.Handler) http.Handler) http.Handler {
		router := echo.New()
		router.HTTPErrorHandler = func(c *echo.Context, _ error) {
			if len(wrapped) == 0 {
				treaty.WithholdReceipt(c.Request().Context())
			}
			_ = c.JSON(http.StatusOK, "sorry")
		}
		for _, middleware := range wrapped {
			router.Use(echo.WrapMiddleware(middleware))
		}
		router.POST("/pay", func(c *echo.Context) error { return work(c.Response(), c.Request()) })
		return recoverWith200(router)
	}
	onEcho4 := func(wrapped ...func(http.Handler) http.Handler) http.Handler {
		router := echo4.New()
		router.HTTPErrorHandler = func(_ error, c echo4.Context) {
			if len(wrapped) == 0 {
				treaty.WithholdReceipt(c.Request().Context())
			}
			_ = c.JSON(http.StatusOK, "sorry")
		}
		for _, middleware := range wrapped {
			router.Use(echo4.WrapMiddleware(middleware))
		}
		router.POST("/pay", func(c echo4.Context) error { return work(c.Response(), c.Request()) })
		return recoverWith200(router)
	}
	for name, handler := range map[string]http.Handler{
		"around chi":      treaty.Public(treaty.RequireXID(onChi())),
		"in chi":          treaty.Public(onChi(treaty.RequireXID)),
		"only in chi":     onChi(treaty.RequireXID),
		"once around gin": treaty.RequireXID(once(onGin(plain))),
		"in gin":          onGin(treaty.RequireXID(plain)),
		"around echo":     treaty.RequireXID(onEcho()),
		"in echo":         onEcho(treaty.Public, treaty.RequireXID),
		"once in echo":    onEcho(treaty.RequireXID, once),
		"around echo 4":   treaty.RequireXID(onEcho4()),
		"in echo 4":       onEcho4(treaty.Public, treaty.RequireXID),
		"once in echo 4":  onEcho4(treaty.RequireXID, once),
	} {
		t.Run(name, func(t *testing.T) {
			call, prefix := receiptCallee(t, handler), rand.Text()
			for _, end := range []string{"body", "nothing", "error", "panic", "stream-panic"} {
				committed := commits(t, func(ctx context.Context) {
					for range 1 + strings.Count(name, "once") {
						err := call(ctx, "POST", "/pay?id="+prefix+end+"&end="+end)
						// Around Echo, the middleware cannot tell the error handler from a login check.
						if isDecline := end == "panic" || end == "error" && !strings.HasPrefix(name, "around echo"); isDecline && err != nil {
							t.Errorf("the response after the handler's %s was not handed over: %v", end, err)
						}
					}
				})
				same(t, fmt.Sprint(end, committed), fmt.Sprint(end, end == "body" || end == "nothing"))
			}
			same(t, items(t, "postgresql", prefix), "body nothing")
			same(t, commits(t, func(ctx context.Context) { _ = call(ctx, "POST", "/missing") }), false)
		})
	}
}

func TestOnlyACallThatHasLeftNothingIsWithdrawn(t *testing.T) {
	dbs := map[string]*sql.DB{"postgresql": openSQL("postgresql"), "mysql": openSQL("mysql"), captured: must(treatysql.Open("pgx", os.Getenv("POSTGRESQL_DIRECT_URL")))}
	for database, db := range dbs {
		defer db.Close()
		id := rand.Text()
		must(direct(t, database).Exec("INSERT INTO items VALUES ('" + id + "', 10)"))
		call := receiptCallee(t, treaty.RequireXID(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			ctx, price, local := r.Context(), r.FormValue("price"), r.FormValue("local")
			exec, queryRow := db.ExecContext, db.QueryRowContext
			if local != "auto" { // it ends after the response has started
				tx := must(db.BeginTx(ctx, nil))
				exec, queryRow = tx.ExecContext, tx.QueryRowContext
				defer map[string]func() error{"commit": tx.Commit, "rollback": tx.Rollback}[local]()
			}
			if database == "mysql" { // the driver prepares it
				must(exec(ctx, "UPDATE items SET n = n - ? WHERE id = ? AND n >= ?", price, id, price))
			} else {
				var left int
				err := queryRow(ctx, "UPDATE items SET n = n - $1 WHERE id = $2 AND n >= $1 RETURNING n", price, id).Scan(&left)
				if price == "3" && left != 7 || price != "3" && err != sql.ErrNoRows {
					t.Errorf("%s: got %d and %v", r.URL, left, err)
				}
			}
			http.Error(w, "failed", http.StatusInternalServerError)
		})))
		for _, local := range []string{"auto", "commit", "rollback"} {
			for _, price := range []string{"3", "30"} {
				path := "/" + database + "?local=" + local + "&price=" + price
				committed := commits(t, func(ctx context.Context) { must(0, call(ctx, "POST", path)) })
				same(t, fmt.Sprint(path, committed), fmt.Sprint(path, price == "30" || local == "rollback"))
			}
		}
		same(t, value(direct(t, database), "SELECT n FROM items WHERE id = '"+id+"'"), "10")
	}
}

// inProcess calls a handler with the caller's own context.
type inProcess struct{ http.Handler }

func (p inProcess) RoundTrip(r *http.Request) (*http.Response, error) {
	recorder := httptest.NewRecorder()
	p.ServeHTTP(recorder, r)
	return recorder.Result(), nil
}

func TestEachKindOfCallPresentsItsKey(t *testing.T) {
	db, prefix := openSQL("postgresql"), rand.Text()
	defer db.Close()
	login := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer login.Close()
	var served context.Context
	handler := treaty.RequireXID(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if to := r.FormValue("moved"); to != "" {
			http.Redirect(w, r, to, http.StatusTemporaryRedirect)
			return
		}
		served = context.WithoutCancel(r.Context())
		must(db.ExecContext(served, "INSERT INTO items (id) VALUES ($1)", prefix+r.URL.Path[1:]))
		if to := r.FormValue("next"); to != "" {
			http.Redirect(w, r, to, http.StatusSeeOther)
		}
		fmt.Fprint(w, "{}")
	}))
	call := receiptCallee(t, handler)
	same(t, commits(t, func(ctx context.Context) {
		must(0, call(ctx, "GET", "/a"))
		must(0, call(ctx, "POST", "/b?next=/c"))
		must(0, call(ctx, "POST", "/?moved=/d"))
		must(0, call(treaty.WithXID(background, treaty.XID(ctx)), "POST", "/e"))
		must(post(ctx, &http.Client{Transport: &treaty.Transport{Origins: []string{login.URL}, Base: inProcess{handler}}}, login.URL+"/f", nil))
		_, err := db.ExecContext(served, "INSERT INTO items (id) VALUES ($1)", prefix+"late")
		same(t, errors.Is(err, treaty.ErrEnded), true)
	}), true)
	same(t, items(t, "postgresql", prefix), "a b c d e f")
	same(t, commits(t, func(ctx context.Context) { _ = call(ctx, "POST", "/?moved="+login.URL) }), false)
	same(t, commits(t, func(ctx context.Context) { // net/http cannot send this body again, and returns the 307
		client := &http.Client{Transport: &treaty.Transport{Origins: []string{login.URL}, Base: inProcess{handler}}}
		_, _ = client.Do(must(http.NewRequestWithContext(ctx, "POST", login.URL+"/?moved=/g", io.MultiReader(strings.NewReader("{}")))))
	}), false)
}

func TestNoReceiptsListsWholeSegments(t *testing.T) {
	for _, entry := range []string{"wallet:8080", "http://", "ftp://wallet", "http://a:secret@wallet", "http://wallet/*", "http://wallet/?a", "a/b/c"} {
		_, err := treaty.New(treaty.Config{NoReceipts: []string{"shop.Stock", entry}})
		same(t, strings.Contains(fmt.Sprint(err), "entry 2") && !strings.Contains(err.Error(), "secret"), true)
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { reply(w, object{}) }))
	defer server.Close()
	t.Setenv("TREATY_NO_RECEIPTS", server.URL+"/pay")
	client := &http.Client{Transport: &treaty.Transport{Origins: []string{server.URL}}}
	for path, listed := range map[string]bool{"/pay?a": true, "/pay/1": true, "/payout": false, "": false} {
		same(t, commits(t, func(ctx context.Context) { _, _ = post(ctx, client, server.URL+path, nil) }), listed)
	}
}

func TestTheOuterContextIsLostUntilTheBlockIsDecided(t *testing.T) {
	call := receiptCallee(t, http.NotFoundHandler())
	message := treaty.Message{Name: "outer", Deliveries: []treaty.Delivery{{To: os.Getenv("PEERS") + "/"}}}
	var results []string
	both := func(context.Context) error {
		_, err := newClient().Publish(background, message)
		results = append(results, fmt.Sprint(err, call(background, "POST", "/")))
		return nil
	}
	commits(t, func(ctx context.Context) { must(both(ctx), treaty.AfterCommit(ctx, both)) })
	same(t, strings.Count(results[0], "is refused"), 2)
	same(t, results[1], "<nil> <nil>")
}

func TestASuccessInsideABlockWarnsOnce(t *testing.T) {
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	for _, c := range []struct{ inside, warnings int }{{0, 0}, {402, 0}, {200, 1}, {200, 1}} {
		treaty.Public(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			must(0, newClient().Transaction(r.Context(), "early", func(context.Context) error {
				if c.inside != 0 {
					w.WriteHeader(c.inside)
				}
				return nil
			}))
			fmt.Fprint(w, "done")
		})).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", "/buy", nil))
		same(t, strings.Count(logged.String(), "POST /buy answers before"), c.warnings)
	}
}

func TestALoginCheckMayReadBeforeItsRouteJoins(t *testing.T) {
	db, mux := openSQL("postgresql"), http.NewServeMux()
	defer db.Close()
	read := func(r *http.Request) { _, _ = db.ExecContext(r.Context(), "SELECT n FROM items WHERE id = 'nobody'") }
	page := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if w.(http.Flusher).Flush(); r.URL.RawQuery == "late" {
			read(r)
		}
	})
	mux.Handle("/joined", treaty.RequireXID(page))
	mux.Handle("/nested", treaty.Public(page))
	mux.Handle("/public", page)
	mux.HandleFunc("/stranger", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) })
	call := receiptCallee(t, treaty.Public(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == "login" {
			read(r)
		}
		mux.ServeHTTP(w, r)
	})))
	commits(t, func(ctx context.Context) {
		for path, expected := range map[string]string{
			"/joined?login": "<nil>", "/joined?late": "<nil>", "/public": "<nil>",
			"/public?login": "refused a read", "/nested?login": "refused a read", "/public?late": "unexpected EOF",
			"/stranger?login": "<nil>",
		} {
			if err := call(ctx, "GET", path); !strings.Contains(fmt.Sprint(err), expected) {
				t.Errorf("%s: got %v, expected %s", path, err, expected)
			}
		}
	})
}

func TestARefusalInPgxSaysThatItIsNoTimeout(t *testing.T) {
	pool := openPool()
	defer pool.Close()
	_, err := pool.Exec(treaty.WithXID(background, "malformed"), "SELECT 1")
	same(t, errors.Is(err, treaty.ErrInvalidXID) && strings.Contains(err.Error(), "not a timeout"), true)
}

// The Go test service of the client packages' cases; ../README.md has its contract.
package main

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gin-gonic/gin"
	_ "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/mattn/go-sqlite3"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatypgx"
	"treaty.invalid/treaty/treatysql"
	"treaty.invalid/treaty/treatytest"
)

type object = map[string]any

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func mysqlDSN(variable string) string {
	u := must(url.Parse(os.Getenv(variable)))
	return fmt.Sprintf("%s@tcp(%s)%s", u.User, u.Host, u.Path)
}

func reply(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.Write(must(json.Marshal(v)))
}

func post(ctx context.Context, client *http.Client, target string, body any) (result any, err error) {
	return callStep(ctx, client, step{URL: target, Body: body})
}

func callStep(ctx context.Context, client *http.Client, s step) (result any, err error) {
	var body []byte
	if s.Method != "GET" {
		body = must(json.Marshal(s.Body))
	}
	request := must(http.NewRequestWithContext(ctx, cmp.Or(s.Method, "POST"), s.URL, bytes.NewReader(body)))
	request.Header.Set("Content-Type", "application/json")
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil {
		return nil, err
	} else if s.Checks && response.StatusCode >= 400 {
		return nil, errors.New("the callee answered " + response.Status)
	}
	err = json.Unmarshal(body, &result)
	return result, err
}

// sender sends a message with a local transaction, which runs work at its end.
type sender func(ctx context.Context, c *treaty.Client, m treaty.Message, note string, script []string, work func(ctx context.Context, xid string) error) error

// handle adds a route to net/http's mux and to gin's router.
func handle(path string, handler http.Handler) {
	http.Handle(path, handler)
	router.Any(path, gin.WrapH(handler))
}

var senders = map[string]sender{}

// runScript runs statements and posts to URLs, and ignores their errors.
func runScript(ctx context.Context, tx any, lines []string) {
	for _, line := range lines {
		if strings.HasPrefix(line, "http") {
			post(ctx, http.DefaultClient, line, object{})
		} else {
			execIn(ctx, tx, line)
		}
	}
}

func execIn(ctx context.Context, tx any, statement string) (err error) {
	if native, ok := tx.(pgx.Tx); ok {
		_, err = native.Exec(ctx, statement)
	} else {
		_, err = tx.(*sql.Tx).Exec(statement)
	}
	return err
}

func askProvider(ctx context.Context, hook string, call *treaty.Call) (any, error) {
	var data struct{ Provider string }
	if err := call.Decode(&data); err != nil {
		return nil, err
	}
	result, err := callStep(ctx, http.DefaultClient, step{URL: data.Provider, Body: object{"hook": hook, "key": call.Key()}, Checks: true})
	if err != nil && strings.HasSuffix(err.Error(), "402 Payment Required") {
		err = treaty.Refuse("Declined", "by the provider")
	}
	return result, err
}

func newProvider(timeout time.Duration) *treaty.Provider {
	finish := func(hook string) func(context.Context, *treaty.Call) error {
		return func(ctx context.Context, call *treaty.Call) error {
			_, err := askProvider(ctx, hook, call)
			return err
		}
	}
	authorize := func(ctx context.Context, call *treaty.Call) (any, error) { return askProvider(ctx, "authorize", call) }
	return &treaty.Provider{Authorize: authorize, Capture: finish("capture"), Release: finish("release"), Timeout: timeout}
}

// serveBarrier adds the routes and the sender of one database.
func serveBarrier[T any](name string, barrier *treaty.Barrier[T], insertEffect func(context.Context, T, ...any) error) {
	if !strings.HasSuffix(name, "-hooked") { // the proxies start later
		must(0, barrier.CreateTable(context.Background()))
	}
	operation := func(ctx context.Context, tx T, call *treaty.Call) (any, error) {
		var data struct {
			Note, Call   string
			Stopped      string
			Refuse, Fail []string
			Work         []string
			SQL          map[string]string
			Steps        []step
			Result       json.RawMessage
		}
		err := call.Decode(&data)
		if err == nil {
			err = insertEffect(ctx, tx, call.XID, call.Op, data.Note, treaty.XID(ctx))
		}
		if err == nil {
			runScript(ctx, tx, data.Work)
		}
		if statement := data.SQL[call.Op]; err == nil && statement != "" {
			err = execIn(ctx, tx, statement)
		}
		if err == nil && data.Call != "" {
			_, err = post(context.WithoutCancel(ctx), http.DefaultClient, data.Call, object{})
		}
		if err == nil && data.Stopped != "" {
			<-ctx.Done()
			_, err = post(context.WithoutCancel(ctx), http.DefaultClient, data.Stopped, object{})
		}
		if slices.Contains(data.Refuse, call.Op) {
			err = treaty.Refuse("NoMoney", "too little")
		} else if slices.Contains(data.Fail, call.Op) {
			err = errors.New("secret")
		}
		if data.Steps != nil {
			answer, _ := runSteps(ctx, treaty.Config{}, data.Steps)
			return answer, err
		}
		if data.Result != nil {
			return data.Result, err
		}
		return object{"did": call.Op}, err
	}
	handle("/participant/"+name, barrier.Handler(treaty.Participant[T]{
		Try: operation, Confirm: operation, Cancel: operation, Action: operation, Compensate: operation,
	}))
	handle("/participant/"+name+"-provider", barrier.Handler(treaty.Participant[T]{
		Try: operation, Confirm: operation, Cancel: operation, Provider: newProvider(0),
	}))
	handle("/participant/"+name+"-impatient", barrier.Handler(treaty.Participant[T]{Provider: newProvider(200 * time.Millisecond)}))
	handle("/saga/"+name, orderSaga(insertEffect).Handler(barrier))
	handle("/check/"+name, barrier.CheckBack())
	senders[name] = func(ctx context.Context, c *treaty.Client, m treaty.Message, note string, script []string, work func(context.Context, string) error) error {
		return barrier.Send(ctx, c, m, func(ctx context.Context, tx T, m *treaty.PreparedMessage) error {
			if err := insertEffect(ctx, tx, m.XID(), "sent", note, treaty.XID(ctx)); err != nil {
				return err
			}
			runScript(ctx, tx, script)
			return work(ctx, m.XID())
		})
	}
}

func openSQLite() *sql.DB {
	return must(sql.Open("sqlite3", os.Getenv("SQLITE_PATH")+"?_busy_timeout=60000&_txlock=immediate"))
}

// wholeProcess is a test that never ends.
type wholeProcess struct{ testing.TB }

func (wholeProcess) Helper()        {}
func (wholeProcess) Cleanup(func()) {}

func main() {
	if os.Getenv("TEST_MODE") != "" {
		treatytest.Start(wholeProcess{})
	}
	const insert = "INSERT INTO effects (gid, op, note, bound) VALUES "
	pool := must(pgxpool.New(context.Background(), os.Getenv("POSTGRESQL_URL")))
	insertByPgx := func(ctx context.Context, tx pgx.Tx, args ...any) error {
		_, err := tx.Exec(ctx, insert+"($1, $2, $3, $4)", args...)
		return err
	}
	serveBarrier("postgresql", treatypgx.NewBarrier(pool), insertByPgx)
	serveBarrier("postgresql-hooked", treatypgx.NewBarrier(openPool()), insertByPgx)
	insertEffect := func(ctx context.Context, tx *sql.Tx, args ...any) error {
		_, err := tx.ExecContext(ctx, insert+"(?, ?, ?, ?)", args...)
		return err
	}
	bounded := must(sql.Open("mysql", mysqlDSN("MYSQL_URL")))
	bounded.SetMaxOpenConns(10)
	serveBarrier("mysql", treatysql.NewBarrier(bounded, treaty.MySQL), insertEffect)
	serveBarrier("mysql-hooked", treatysql.NewBarrier(must(treatysql.Open("mysql", mysqlDSN("MYSQL_PROXY_URL"))), treaty.MySQL), insertEffect)
	serveBarrier("sqlite", treatysql.NewBarrier(openSQLite(), treaty.SQLite), insertEffect)

	databases := map[string]string{}
	for name, h := range serviceHooks() {
		databases[name] = h.database
	}
	info := object{"hooks": databases, "barriers": []string{"postgresql", "mysql", "sqlite"}, "callers": []string{"net/http"}, "once": "mysql", "receipts": true, "unbound": true, "cancels": true, "hooked_barriers": true}
	handle("/info", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { reply(w, info) }))
	if slices.Contains(os.Args, "gin") {
		info["shop"] = "mysql"
		log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), ginService()))
	}
	http.Handle("/required", treaty.RequireXID(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		reply(w, object{"xid": treaty.XID(r.Context())})
	})))
	run := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { serveRun(r.Context(), w, r) })
	http.Handle("/run", run)
	http.Handle("/once/run", treatysql.NewOnce(openSQL("mysql"), treaty.MySQL).HandlerWith(run, treaty.OnceOptions{Optional: true}))
	http.Handle("/stream/run", run)
	http.Handle("/public/run", treaty.Public(run))
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), treaty.Middleware(http.DefaultServeMux)))
}

package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatysql"
)

var dialects = map[string]treaty.Dialect{"postgresql": treaty.PostgreSQL, "mysql": treaty.MySQL, "sqlite": treaty.SQLite}

func newBarrier(t *testing.T, database string) (*treaty.Barrier[*sql.Tx], *sql.DB) {
	db := direct(t, database)
	barrier := treatysql.NewBarrier(db, dialects[database])
	barrier.Table = "barrier_" + strings.ToLower(rand.Text())
	barrier.ErrorLog = log.New(io.Discard, "", 0)
	must(0, barrier.CreateTable(background))
	return barrier, db
}

func serve(handler http.Handler, method, gid, op string) string {
	response := httptest.NewRecorder()
	handler.ServeHTTP(response, httptest.NewRequest(method, "/?trans_type=saga&branch_id=1&gid="+gid+"&op="+op, nil))
	return fmt.Sprint(response.Code, " ", response.Body)
}

func answer(result any) treaty.Operation[*sql.Tx] {
	return func(context.Context, *sql.Tx, *treaty.Call) (any, error) { return result, nil }
}

// statementLog is a database that records its statements.
type statementLog struct {
	treaty.Database[int]
	text string
}

func (*statementLog) Begin(context.Context) (int, error)  { return 0, nil }
func (*statementLog) Commit(context.Context, int) error   { return nil }
func (*statementLog) Rollback(context.Context, int) error { return nil }
func (l *statementLog) Exec(_ context.Context, _ int, query string, _ ...any) (int64, error) {
	l.text += query + ";\n"
	return 0, nil
}
func (*statementLog) QueryString(context.Context, int, string, ...any) (string, error) {
	return "no", nil
}

func TestTheTableIsTheManuals(t *testing.T) {
	blocks := regexp.MustCompile("(?s)```sql\n(CREATE.*?)```").FindAllStringSubmatch(string(must(os.ReadFile(os.Getenv("BARRIER_PAGE")))), -1)
	for i, dialect := range []treaty.Dialect{treaty.PostgreSQL, treaty.MySQL, treaty.SQLite} {
		statements := &statementLog{}
		must(0, treaty.NewBarrier[int](statements, dialect).CreateTable(background))
		same(t, statements.text, blocks[2*i][1]+blocks[2*i+1][1])
	}
	barrier := treaty.NewBarrier[int](&statementLog{}, treaty.SQLite)
	barrier.Table = "a; b"
	same(t, barrier.CreateTable(background) != nil, true)
}

func TestADuplicateIsAnsweredUntilItsRowIsPurged(t *testing.T) {
	eachDatabase(t, []string{"postgresql", "mysql", "sqlite"}, func(t *testing.T, database string) {
		barrier, db := newBarrier(t, database)
		handler := barrier.Handler(treaty.Participant[*sql.Tx]{Action: answer(1), Duplicate: answer(2)})
		same(t, serve(handler, "POST", "old", "action"), "200 1")
		same(t, serve(handler, "POST", "new", "action"), "200 1")
		must(db.Exec("UPDATE " + barrier.Table + " SET create_time = '2020-01-01 00:00:00' WHERE gid = 'old'"))
		same(t, must(barrier.Purge(background, time.Hour)), 1)
		same(t, serve(handler, "POST", "old", "action"), "200 1")
		same(t, serve(handler, "POST", "new", "action"), "200 2")
	})
}

func TestPurgeDeletesOldResults(t *testing.T) {
	eachDatabase(t, []string{"postgresql", "mysql", "sqlite"}, func(t *testing.T, database string) {
		barrier, db := newBarrier(t, database)
		handler := barrier.Handler(treaty.Participant[*sql.Tx]{Action: answer(1)})
		serve(handler, "POST", "old", "action")
		serve(handler, "POST", "new", "action")
		must(db.Exec("UPDATE " + barrier.Table + "_result SET create_time = '2020-01-01 00:00:00' WHERE gid = 'old'"))
		must(barrier.Purge(background, time.Hour))
		same(t, value(db, "SELECT max(gid) FROM "+barrier.Table+"_result"), "new")
	})
}

func TestAResultThatCannotBeStoredFailsItsCall(t *testing.T) {
	eachDatabase(t, []string{"postgresql", "mysql", "sqlite"}, func(t *testing.T, database string) {
		barrier, db := newBarrier(t, database)
		var warnings strings.Builder
		barrier.ErrorLog = log.New(&warnings, "", 0)
		must(db.Exec("DROP TABLE " + barrier.Table + "_result"))
		must(db.Exec("CREATE VIEW " + barrier.Table + "_result AS SELECT 1 AS taken"))
		handler := barrier.Handler(treaty.Participant[*sql.Tx]{Action: answer(1)})
		for range 2 {
			response := serve(handler, "POST", "a", "action")
			same(t, response[:3], "500")
			same(t, strings.Contains(response, "create the table "+barrier.Table+"_result"), true)
		}
		same(t, value(db, "SELECT count(*) FROM "+barrier.Table), "0")
		same(t, strings.Count(warnings.String(), "cannot use the table"), 1)
	})
}

func TestConfirmNeedsATryOnlyIfTryUsesTheBarrier(t *testing.T) {
	barrier, _ := newBarrier(t, "postgresql")
	p := treaty.Participant[*sql.Tx]{Confirm: answer(1), RequireTry: true}
	same(t, serve(barrier.Handler(p), "POST", "a", "confirm")[:3], "409")
	p.RequireTry = false
	same(t, serve(barrier.Handler(p), "POST", "a", "confirm"), "200 1")
}

func TestABarrierOnAHookedPoolIsOutside(t *testing.T) {
	eachDatabase(t, databases, func(t *testing.T, database string) {
		db, unbound := openSQL(database), context.Background()
		defer db.Close()
		barrier := treatysql.NewBarrier(db, dialects[database])
		barrier.Table = "barrier_" + strings.ToLower(rand.Text())
		must(0, barrier.CreateTable(unbound))
		handler := barrier.Handler(treaty.Participant[*sql.Tx]{
			Action: func(ctx context.Context, tx *sql.Tx, _ *treaty.Call) (any, error) {
				_, err := tx.ExecContext(ctx, "INSERT INTO items (id) VALUES ('"+barrier.Table+"')")
				return 1, err
			},
		})
		same(t, serve(handler, "POST", "a", "action"), "200 1")
		same(t, serve(handler, "POST", "a", "action"), "200 1")
		same(t, must(barrier.Purge(unbound, time.Hour)), 0)
	})
}

func TestAnIgnoredSQLErrorOrAPanicIsNoSuccess(t *testing.T) {
	barrier, db := newBarrier(t, "postgresql")
	handler := barrier.Handler(treaty.Participant[*sql.Tx]{
		Action: func(ctx context.Context, tx *sql.Tx, _ *treaty.Call) (any, error) {
			_, _ = tx.ExecContext(ctx, "SELECT 1/0")
			return nil, nil
		},
		Try: func(context.Context, *sql.Tx, *treaty.Call) (any, error) { panic("boom") },
	})
	same(t, serve(handler, "POST", "a", "action")[:3], "500")
	func() {
		defer func() { same(t, recover(), "boom") }()
		serve(handler, "POST", "a", "try")
	}()
	same(t, db.Stats().InUse, 0)
	same(t, value(db, "SELECT count(*) FROM "+barrier.Table), "0")
}

// nowhere returns a URL that the coordinator may call. The service is not running.
func nowhere() string { return "http://127.0.0.1:" + os.Getenv("PORT") + "/nowhere" }

func TestAMessageWhoseLocalCommitFailsIsLeftToTheCheckBack(t *testing.T) {
	barrier, db := newBarrier(t, "postgresql")
	must(db.Exec("CREATE TABLE deferred (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)"))
	client := newClient()
	for rows, expected := range map[string]string{"(1)": "true false 200", "(2), (2)": "false true 409"} {
		xid := ""
		err := barrier.Send(background, client, treaty.Message{Name: "m", Check: nowhere(), Timeout: time.Hour},
			func(ctx context.Context, tx *sql.Tx, m *treaty.PreparedMessage) error {
				xid = m.XID()
				must(tx.ExecContext(ctx, "INSERT INTO deferred VALUES "+rows))
				return m.Add(ctx, treaty.Delivery{To: nowhere(), Key: rows, Delay: time.Hour, Schedule: []time.Duration{time.Second}})
			})
		status := must(client.State(background, xid)).Status
		same(t, status.RolledBack(), false)
		same(t, fmt.Sprint(status.Committed(), errors.Is(err, treaty.ErrUnknown), " ", serve(barrier.CheckBack(), "GET", xid, "msg")[:3]), expected)
	}
}

func TestAMessageThatLostADeliveryDoesNotCommit(t *testing.T) {
	barrier, db := newBarrier(t, "postgresql")
	err := barrier.Send(background, newClient(), treaty.Message{Name: "m", Check: nowhere()},
		func(ctx context.Context, _ *sql.Tx, m *treaty.PreparedMessage) error {
			same(t, errors.Is(m.Add(ctx, treaty.Delivery{Topic: "missing"}), treaty.ErrRejected), true)
			return nil
		})
	same(t, errors.Is(err, treaty.ErrRolledBack), true)
	same(t, value(db, "SELECT count(*) FROM "+barrier.Table), "0")
}

func TestCommittingASagaChangesNothing(t *testing.T) {
	client := newClient()
	saga := must(client.StartSaga(background, treaty.Saga{Input: object{"n": 1},
		Definition: object{"name": "nap", "steps": []object{{"name": "nap", "sleep_ms": 3600000}}}}))
	same(t, errors.Is(client.Commit(background, saga.XID, 0), treaty.ErrRejected), true)
	state := must(client.SagaState(background, saga.XID))
	same(t, fmt.Sprint(state.Status, " ", string(state.Run.Data)), `Begin {"n":1}`)
}

func TestATryThatFailedInAnotherServiceRollsTheBlockBack(t *testing.T) {
	// The participant has no try, but accepts the cancel that the rollback waits for.
	barrier, _ := newBarrier(t, "postgresql")
	server := &http.Server{Handler: barrier.Handler(treaty.Participant[*sql.Tx]{Cancel: answer(nil)})}
	go server.Serve(must(net.Listen("tcp", "127.0.0.1:"+os.Getenv("PORT"))))
	defer server.Close()
	client, xid := newClient(), ""
	err := client.Transaction(background, t.Name(), func(ctx context.Context) error {
		xid = treaty.XID(ctx)
		err := client.TCC(treaty.WithXID(background, xid), treaty.TCC{URL: nowhere()}, nil)
		same(t, errors.Is(err, treaty.ErrUnknown), true)
		return nil
	})
	same(t, errors.Is(err, treaty.ErrRolledBack), true)
	same(t, awaitEnd(t, xid), "Rollbacked")
}

func TestAGraphIsAValidDefinition(t *testing.T) {
	graph := treaty.Graph{Name: "graph", Steps: []treaty.Step{{Name: "a", Action: nowhere(), Compensation: nowhere(), Input: object{"n": "$.[n]"}}}}
	state := must(newClient().StartSaga(background, treaty.Saga{Definition: graph, Input: object{"n": 1}, Deadline: time.Second}))
	same(t, state.Existed, false)
}

func TestNoWriteSurvivesACaughtDeadlock(t *testing.T) {
	for _, then := range []string{"return", "duplicate", "cancel"} {
		t.Run(then, func(t *testing.T) {
			barrier, db := newBarrier(t, "mysql")
			request, cancel := context.WithCancel(background)
			defer cancel()
			handler := barrier.Handler(treaty.Participant[*sql.Tx]{
				Action: func(ctx context.Context, tx *sql.Tx, _ *treaty.Call) (any, error) {
					_, _ = tx.ExecContext(ctx, "CALL deadlock()")
					if then == "duplicate" {
						same(t, serve(barrier.Handler(treaty.Participant[*sql.Tx]{Action: answer(2)}), "POST", "a", "action"), "200 2")
					}
					must(tx.ExecContext(ctx, "INSERT INTO items (id) VALUES (?)", barrier.Table))
					if then == "cancel" {
						cancel()
					}
					return 1, nil
				},
			})
			response := httptest.NewRecorder()
			handler.ServeHTTP(response, httptest.NewRequestWithContext(request, "POST", "/?trans_type=saga&branch_id=1&gid=a&op=action", nil))
			same(t, response.Code, 500)
			same(t, value(db, "SELECT count(*) FROM items WHERE id = '"+barrier.Table+"'"), "0")
			same(t, value(db, "SELECT @@autocommit"), "1")
			same(t, db.Stats().InUse, 0)
		})
	}
}

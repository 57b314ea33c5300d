// The clients, callees and participants of packages.py, on net/http and database/sql.
package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatysql"
)

const poolSize = 32

var (
	way, ownURL  = os.Getenv("WAY"), os.Getenv("URL")
	client       = must(treaty.New(treaty.Config{}))
	caller       = &http.Client{Transport: &treaty.Transport{Origins: []string{ownURL}, Base: &http.Transport{MaxIdleConnsPerHost: poolSize}}}
	payer, payee = newSide("PAYER", -1), newSide("PAYEE", 1)

	// The multiples of the amount that each operation adds to the balance and to the frozen sum.
	operations = map[string][2]int{"try": {0, 1}, "confirm": {1, -1}, "cancel": {0, -1}, "action": {1, 0}, "compensate": {-1, 0}}
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

type account struct{ ID int }

// side is one of the two databases.
type side struct {
	url, statement string
	amount         int
	db             *sql.DB
	barrier        *treaty.Barrier[*sql.Tx]
}

func newSide(name string, amount int) *side {
	const update = "UPDATE account SET balance = balance + %s, frozen = frozen + %s WHERE id = %s"
	s := &side{url: ownURL + "/" + name, amount: amount, statement: fmt.Sprintf(update, "$1", "$2", "$3")}
	open, driver, dsn, dialect := sql.Open, "pgx", os.Getenv(name), treaty.PostgreSQL
	if u := must(url.Parse(dsn)); u.Scheme == "mysql" {
		driver, dsn, dialect = "mysql", fmt.Sprintf("%s@tcp(%s)%s", u.User, u.Host, u.Path), treaty.MySQL
		s.statement = fmt.Sprintf(update, "?", "?", "?")
	}
	if way == "at" || way == "callees" {
		open = treatysql.Open
	}
	s.db = must(open(driver, dsn))
	s.db.SetMaxOpenConns(poolSize)
	s.db.SetMaxIdleConns(poolSize)
	switch way {
	case "callees":
		http.Handle("/"+name, treaty.RequireXID(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if err := s.write(r.Context(), account{must(strconv.Atoi(r.FormValue("id")))}); err != nil {
				log.Print(err)
				w.WriteHeader(http.StatusInternalServerError)
			}
		})))
	case "tcc", "saga", "message":
		s.barrier = treatysql.NewBarrier(s.db, dialect)
		must(0, s.barrier.CreateTable(context.Background()))
		apply := func(ctx context.Context, tx *sql.Tx, call *treaty.Call) (any, error) {
			var a account
			must(0, call.Decode(&a))
			return nil, s.update(ctx, tx, a, call.Op)
		}
		http.Handle("/"+name, s.barrier.Handler(treaty.Participant[*sql.Tx]{Try: apply, Confirm: apply, Cancel: apply, Action: apply, Compensate: apply}))
		http.Handle("/"+name+"/check", s.barrier.CheckBack())
	}
	return s
}

func (s *side) update(ctx context.Context, tx *sql.Tx, a account, op string) error {
	_, err := tx.ExecContext(ctx, s.statement, s.amount*operations[op][0], s.amount*operations[op][1], a.ID)
	return err
}

func (s *side) write(ctx context.Context, a account) error {
	tx, err := s.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := s.update(ctx, tx, a, "action"); err != nil {
		return err
	}
	return tx.Commit()
}

func (s *side) book(ctx context.Context, a account) error {
	switch way {
	case "tcc":
		return client.TCC(ctx, treaty.TCC{URL: s.url, Data: a}, nil)
	case "callees":
		response, err := caller.Do(must(http.NewRequestWithContext(ctx, "POST", fmt.Sprint(s.url, "?id=", a.ID), nil)))
		if err != nil {
			return err
		} else if response.Body.Close(); response.StatusCode != http.StatusOK {
			return errors.New("the callee answered " + response.Status)
		}
		return nil
	}
	return s.write(ctx, a)
}

func transfer(ctx context.Context, a account) error {
	bothSides := func(ctx context.Context) error {
		if err := payer.book(ctx, a); err != nil {
			return err
		}
		return payee.book(ctx, a)
	}
	switch way {
	case "plain":
		return bothSides(ctx)
	case "saga":
		steps := []treaty.Step{{Name: "payer", Action: payer.url, Compensation: payer.url}, {Name: "payee", Action: payee.url, Compensation: payee.url}}
		_, err := client.StartSaga(ctx, treaty.Saga{Definition: treaty.Graph{Name: "transfer", Steps: steps}, Input: a, Wait: time.Minute})
		return err
	case "message":
		message := treaty.Message{Name: "transfer", Check: payer.url + "/check", Deliveries: []treaty.Delivery{{To: payee.url, Data: a}}}
		return payer.barrier.Send(ctx, client, message, func(ctx context.Context, tx *sql.Tx, _ *treaty.PreparedMessage) error {
			return payer.update(ctx, tx, a, "action")
		})
	}
	return client.Retry(ctx, "transfer", bothSides)
}

// run responds with the number of transfers or checkouts that have committed.
func run(w http.ResponseWriter, r *http.Request) {
	var load struct {
		Clients int
		Seconds float64
	}
	must(0, json.NewDecoder(r.Body).Decode(&load))
	each, began := must(strconv.Atoi(os.Getenv("ACCOUNTS")))/load.Clients, time.Now()
	work := transfer
	if os.Getenv("WORK") == "checkout" {
		work = checkout
	}
	var count atomic.Int64
	var clients sync.WaitGroup
	for first := range load.Clients {
		clients.Go(func() {
			for n := 0; n == 0 || time.Since(began).Seconds() < load.Seconds; n++ {
				if err := work(context.Background(), account{first + n%each*load.Clients}); !errors.Is(err, errDeclined) {
					count.Add(must(int64(1), err))
				}
			}
		})
	}
	clients.Wait()
	fmt.Fprint(w, count.Load())
}

func main() {
	http.HandleFunc("/run", run)
	log.Fatal(http.ListenAndServe(must(url.Parse(ownURL)).Host, treaty.Public(http.DefaultServeMux)))
}

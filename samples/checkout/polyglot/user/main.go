// The wallet of the checkout, on database/sql and MariaDB. DATABASE_DSN points to treaty-proxy.
package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"flag"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"

	"github.com/go-sql-driver/mysql"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatysql"
)

const schema = "CREATE TABLE IF NOT EXISTS wallet (user_id VARCHAR(64) PRIMARY KEY, balance BIGINT NOT NULL)"

type object = map[string]any

type deduction struct {
	User   string
	Amount int64
}

// refusal is an error with its HTTP status.
type refusal struct {
	status int
	error
}

// deduct is an ordinary local transaction. The xid in ctx makes it a branch,
// which Treaty undoes if the checkout fails.
func deduct(ctx context.Context, db *sql.DB, d deduction) (object, error) {
	if d.Amount < 0 {
		return nil, refusal{http.StatusBadRequest, errors.New("an amount of at least 0 is required")}
	}
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer tx.Rollback()

	// FOR UPDATE waits until other checkouts of this wallet are decided, so the balance is final.
	var balance int64
	err = tx.QueryRow("SELECT balance FROM wallet WHERE user_id = ? FOR UPDATE", d.User).Scan(&balance)
	if err != nil {
		return nil, err
	}
	if balance < d.Amount {
		return nil, refusal{http.StatusConflict, errors.New("balance too low")}
	}
	if _, err = tx.Exec("UPDATE wallet SET balance = balance - ? WHERE user_id = ?", d.Amount, d.User); err != nil {
		return nil, err
	}
	breakpoint(ctx, "phase one")
	err = tx.Commit()
	breakpoint(ctx, "phase one done")
	return object{}, err
}

func statusOf(err error) int {
	refused, isRefusal := errors.AsType[refusal](err)
	failed, isMySQL := errors.AsType[*mysql.MySQLError](err)
	switch {
	case isRefusal:
		return refused.status
	case errors.Is(err, sql.ErrNoRows):
		return http.StatusNotFound
	case errors.Is(err, treaty.ErrRolledBack),
		isMySQL && (string(failed.SQLState[:]) == "40001" || string(failed.SQLState[:]) == "25000"):
		return http.StatusConflict // a lock conflict, or the checkout is already decided
	}
	return http.StatusInternalServerError
}

// route serves JSON. The body of a POST is decoded into a T.
func route[T any](handle func(r *http.Request, body T) (object, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body T
		var answer object
		var err error
		if r.Method == http.MethodPost && json.NewDecoder(r.Body).Decode(&body) != nil {
			err = refusal{http.StatusBadRequest, errors.New("the body is not the expected JSON")}
		} else {
			answer, err = handle(r, body)
		}
		w.Header().Set("Content-Type", "application/json")
		if err != nil {
			w.WriteHeader(statusOf(err))
			answer = object{"error": err.Error()}
		}
		json.NewEncoder(w).Encode(answer)
	})
}

func main() {
	port := flag.String("port", "8080", "the HTTP port")
	flag.Parse()
	db, err := treatysql.Open("mysql", os.Getenv("DATABASE_DSN"))
	if err != nil {
		log.Fatal(err)
	}
	db.SetMaxIdleConns(10)
	if _, err := db.ExecContext(treaty.Outside(context.Background()), schema); err != nil {
		log.Fatal(err)
	}

	http.Handle("/deduct", treaty.RequireXID(route(func(r *http.Request, d deduction) (object, error) {
		return deduct(r.Context(), db, d)
	})))
	barrier := treatysql.NewBarrier(db, treaty.MySQL)
	if err := barrier.CreateTable(context.Background()); err != nil {
		log.Fatal(err)
	}
	http.Handle("/saga/deduct", barrier.Handler(treaty.Participant[*sql.Tx]{Action: deductStep, Compensate: deductStep}))
	addDemoRoutes(db)

	stopped, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	go func() { log.Fatal(http.ListenAndServe("127.0.0.1:"+*port, treaty.Public(http.DefaultServeMux))) }()
	<-stopped.Done()
}

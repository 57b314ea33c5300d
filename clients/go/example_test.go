package treaty_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatysql"
)

// A transfer between two databases. The program must also import their driver.
func ExampleClient_Retry() {
	client, err := treaty.New(treaty.Config{Application: "bank"})
	if err != nil {
		log.Fatal(err)
	}
	bankA, err := treatysql.Open("pgx", os.Getenv("BANK_A_URL"))
	if err != nil {
		log.Fatal(err)
	}
	bankB, err := treatysql.Open("pgx", os.Getenv("BANK_B_URL"))
	if err != nil {
		log.Fatal(err)
	}

	// The function runs again after a lock conflict. Each statement needs its ctx.
	err = client.Retry(context.Background(), "transfer", func(ctx context.Context) error {
		const add = "UPDATE accounts SET balance = balance + $1 WHERE id = $2 RETURNING balance"
		var balance int
		if err := bankA.QueryRowContext(ctx, add, -30, "ann").Scan(&balance); err != nil {
			return err
		}
		if balance < 0 {
			return errors.New("the balance is too low") // Treaty undoes the debit
		}
		return bankB.QueryRowContext(ctx, add, 30, "bob").Scan(&balance)
	})

	failure, _ := errors.AsType[*treaty.Error](err)
	switch {
	case err == nil:
		fmt.Println("transferred")
	case errors.Is(err, treaty.ErrCommitUnknown) && failure != nil:
		fmt.Println("pending in", failure.XID) // repeat client.Commit, not the transfer
	case errors.Is(err, treaty.ErrRollbackHung):
		fmt.Println("some changes remain:", err)
	default:
		fmt.Println("failed:", err)
	}
}

// The handler runs in its caller's transaction, and never without one.
func ExampleRequireXID() {
	take := treaty.RequireXID(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Println("joined", treaty.XID(r.Context())) // give r.Context() to each statement
	}))

	for _, header := range []http.Header{{"Tx-Xid": {"tc1:8091:42"}}, {}} {
		request := httptest.NewRequest(http.MethodPost, "/internal/take", nil)
		request.Header = header
		response := httptest.NewRecorder()
		take.ServeHTTP(response, request)
		fmt.Println(response.Code)
	}
	// Output:
	// joined tc1:8091:42
	// 200
	// 400
}

// A saga's step that takes an item from the stock. The program must also import the driver.
func ExampleBarrier_Handler() {
	db, err := sql.Open("pgx", os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	barrier := treatysql.NewBarrier(db, treaty.PostgreSQL)
	if err := barrier.CreateTable(context.Background()); err != nil {
		log.Fatal(err)
	}

	add := func(count int) treaty.Operation[*sql.Tx] {
		return func(ctx context.Context, tx *sql.Tx, call *treaty.Call) (any, error) {
			var order struct{ Item string }
			if err := call.Decode(&order); err != nil {
				return nil, err
			}
			var left int
			err := tx.QueryRowContext(ctx,
				"UPDATE stock SET n = n + $1 WHERE id = $2 AND n + $1 >= 0 RETURNING n", count, order.Item).Scan(&left)
			if errors.Is(err, sql.ErrNoRows) && call.Op == "action" {
				return nil, treaty.Refuse("SoldOut", "no such item is left") // final; other errors are retried
			}
			return map[string]int{"left": left}, err
		}
	}

	// The handler authenticates no caller, so keep the route private.
	http.Handle("/take", barrier.Handler(treaty.Participant[*sql.Tx]{Action: add(-1), Compensate: add(1)}))
	log.Fatal(http.ListenAndServe("127.0.0.1:8080", nil))
}

// Command checkout is the shop of tests/bench/checkout.py: 15 statements on six tables in two databases.
//
// Its arguments are "plain" or "global", and the DSNs of the wallet and the store. For each line
// "SECONDS RATE" of its input it runs checkouts, and prints their number. A rate of 0 is full speed.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	_ "github.com/go-sql-driver/mysql"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatysql"
)

const (
	buyers   = 8
	accounts = 2000
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// statements returns the local transactions of the wallet and the store.
func statements(account, entry int64) [2][]string {
	f := fmt.Sprintf
	insert := f("INSERT INTO entry (id, account, total) VALUES (%d, %d, 1)", entry, account)
	wallet := []string{
		f("SELECT id FROM entry WHERE id = %d", entry),
		f("SELECT balance FROM account WHERE id = %d FOR UPDATE", account),
		f("UPDATE account SET balance = balance - 1 WHERE id = %d", account),
		insert,
	}
	store := []string{f("SELECT frozen FROM account WHERE id = %d", account), insert}
	for _, item := range []int64{account, account + accounts} {
		store = append(store,
			f("SELECT price, stock FROM item WHERE id = %d FOR UPDATE", item),
			f("UPDATE item SET stock = stock - 1 WHERE id = %d", item),
			f("INSERT INTO line (entry, item, price) VALUES (%d, %d, 5)", entry, item))
	}
	return [2][]string{wallet, append(store,
		f("SELECT sum(price) FROM line WHERE entry = %d", entry),
		f("UPDATE entry SET total = 10 WHERE id = %d", entry),
		f("UPDATE account SET balance = balance + 1 WHERE id = %d", account))}
}

// checkout ends the program at any error, because buyers share no row.
func checkout(ctx context.Context, dbs [2]*sql.DB, buyer, entry int64) error {
	for side, texts := range statements(entry%(accounts/buyers)*buyers+buyer, entry) {
		tx := must(dbs[side].BeginTx(ctx, nil))
		for _, text := range texts {
			if strings.HasPrefix(text, "SELECT") {
				must(0, must(tx.QueryContext(ctx, text)).Close())
			} else {
				must(tx.ExecContext(ctx, text))
			}
		}
		must(0, tx.Commit())
	}
	return nil
}

func main() {
	ctx, open := context.Background(), sql.Open
	run := func(work func(context.Context) error) error { return work(ctx) }
	if os.Args[1] == "global" {
		client := must(treaty.New(treaty.Config{}))
		open = treatysql.Open
		run = func(work func(context.Context) error) error { return client.Retry(ctx, "checkout", work) }
	}
	var dbs [buyers][2]*sql.DB
	for buyer := range dbs {
		dbs[buyer] = [2]*sql.DB{must(open("mysql", os.Args[2])), must(open("mysql", os.Args[3]))}
	}
	var entries atomic.Int64
	entries.Store(time.Now().UnixMicro())
	for {
		var seconds, rate float64
		if _, err := fmt.Scan(&seconds, &rate); err != nil {
			return
		}
		var group sync.WaitGroup
		began, first := time.Now(), entries.Load()
		for buyer := range int64(buyers) {
			group.Go(func() {
				for n := buyer; ; n += buyers {
					if rate > 0 {
						due := min(float64(n)/rate, seconds)
						time.Sleep(time.Duration(due*float64(time.Second)) - time.Since(began))
					}
					if time.Since(began).Seconds() >= seconds {
						return
					}
					entry := entries.Add(1)
					must(0, run(func(ctx context.Context) error { return checkout(ctx, dbs[buyer], buyer, entry) }))
				}
			})
		}
		group.Wait()
		fmt.Println(entries.Load() - first)
	}
}

// Command booking is the Go client of tests/bench/booking.py. It prepares each statement anew, as database/sql does.
package main

import (
	"context"
	"database/sql"
	"errors"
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

const clients, guests = 8, 1000

var errDeclined = errors.New("declined")

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func book(ctx context.Context, dbs []*sql.DB, lines []string, number int64) error {
	guest := number * 37 % guests
	values := map[rune]any{
		'g': guest,
		'e': fmt.Sprintf("g%d@example.com", guest),
		'c': fmt.Sprintf("%036d", time.Now().UnixMicro()*guests+guest),
	}
	for side, db := range dbs {
		if side == 1 && number%10 == 0 {
			return errDeclined
		}
		tx := must(db.BeginTx(ctx, nil))
		for _, line := range lines {
			fields := strings.SplitN(line, " ", 3)
			if fields[0] != fmt.Sprint(side) {
				continue
			}
			var args []any
			for _, name := range fields[1] {
				args = append(args, values[name])
			}
			if strings.HasPrefix(fields[2], "SELECT") {
				must(0, must(tx.QueryContext(ctx, fields[2], args...)).Close())
			} else {
				must(tx.ExecContext(ctx, fields[2], args...))
			}
		}
		must(0, tx.Commit())
	}
	return nil
}

func main() {
	lines := strings.Split(string(must(os.ReadFile(os.Args[1]))), "\n")
	client := must(treaty.New(treaty.Config{}))
	var dbs []*sql.DB
	for i := 2; i < len(os.Args); i += 2 {
		db := must(treatysql.Open("mysql", fmt.Sprintf("treaty:treaty@tcp(127.0.0.1:%s)/%s", os.Args[i], os.Args[i+1])))
		db.SetMaxIdleConns(clients)
		dbs = append(dbs, db)
	}
	var numbers atomic.Int64
	for {
		var seconds float64
		if _, err := fmt.Scan(&seconds); err != nil {
			return
		}
		var group sync.WaitGroup
		var committed atomic.Int64
		began := time.Now()
		for range clients {
			group.Go(func() {
				for time.Since(began).Seconds() < seconds {
					number := numbers.Add(1)
					err := client.Retry(context.Background(), "booking", func(ctx context.Context) error {
						return book(ctx, dbs, lines, number)
					})
					if !errors.Is(err, errDeclined) {
						committed.Add(must[int64](1, err))
					}
				}
			})
		}
		group.Wait()
		fmt.Println(committed.Load())
	}
}

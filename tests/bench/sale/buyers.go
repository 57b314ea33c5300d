// The buyers of sale.py, on pgxpool. Prints seconds, attempts and errors.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatypgx"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func number(name string) int {
	return must(strconv.Atoi(os.Getenv(name)))
}

func main() {
	url := os.Getenv("DATABASE_URL")
	if number("POOL") > 0 {
		url += "?pool_max_conns=" + os.Getenv("POOL")
	}
	client := must(treaty.New(treaty.Config{Application: "sale"}))
	pool := must(treatypgx.NewPool(context.Background(), url))
	options := treaty.RetryOptions{TxOptions: treaty.TxOptions{Timeout: time.Duration(number("TIMEOUT")) * time.Second}}
	var attempts, failures atomic.Int64
	var buyers sync.WaitGroup
	started := time.Now()
	for buyer := range number("BUYERS") {
		buyers.Go(func() {
			err := client.RetryWith(context.Background(), "buy", options, func(ctx context.Context) error {
				attempts.Add(1)
				if _, err := pool.Exec(ctx, "UPDATE items SET n = n - 1 WHERE id = $1", strconv.Itoa(buyer%number("PRODUCTS"))); err != nil {
					return err
				}
				time.Sleep(50 * time.Millisecond)
				_, err := pool.Exec(ctx, "INSERT INTO sale VALUES ($1)", buyer)
				return err
			})
			if err != nil {
				log.Print(err)
				failures.Add(1)
			}
		})
	}
	buyers.Wait()
	fmt.Println(time.Since(started).Seconds(), attempts.Load(), failures.Load())
}

// The clients of fleet.py, each with a connection of its own. For each line of
// input, all run one transaction at once. Prints seconds and errors.
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"treaty.invalid/treaty"
)

func main() {
	count := flag.Int("clients", 1, "number of clients")
	flag.Parse()
	clients := make([]*treaty.Client, *count)
	for i := range clients {
		var err error
		if clients[i], err = treaty.New(treaty.Config{Application: "fleet"}); err != nil {
			log.Fatal(err)
		}
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var failures atomic.Int64
		var running sync.WaitGroup
		started := time.Now()
		for _, client := range clients {
			running.Go(func() {
				err := client.Transaction(context.Background(), "fleet", func(context.Context) error { return nil })
				if err != nil && failures.Add(1) == 1 {
					log.Print(err)
				}
			})
		}
		running.Wait()
		fmt.Println(time.Since(started).Seconds(), failures.Load())
	}
}

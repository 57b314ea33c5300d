// Command drivers does the ordinary work of one Go client; see ../README.md.
package main

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"time"
)

var (
	initSQL = os.Getenv("INIT_SQL")
	moment  = time.Date(2024, 1, 2, 3, 4, 5, 678901000, time.UTC)
)

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func step(name string, work func() any) {
	defer func() {
		if err := recover(); err != nil {
			fmt.Printf("%s\tERROR %q\n", name, fmt.Sprint(err))
		}
	}()
	fmt.Printf("%s\t%s\n", name, must(json.Marshal(work())))
}

func errorOf(_ any, err error) string {
	if err == nil {
		panic("no error")
	}
	return err.Error()
}

// plainSQL is the work of a driver. Each round leaves rows for the next one to change.
func plainSQL(round string, pg bool, run func(string, ...any) (any, error)) {
	const add = "INSERT INTO author (name, balance) VALUES (?, ?)"
	const pay = "UPDATE author SET balance = balance + ? WHERE id = ?"
	returning, upsert := "", " ON DUPLICATE KEY UPDATE balance = balance + VALUES(balance)"
	if pg {
		returning = " RETURNING *"
		upsert = " ON CONFLICT (name) DO UPDATE SET balance = author.balance + excluded.balance"
	}
	one := func(name, sql string, values ...any) {
		step(round+": "+name, func() any { return must(run(sql, values...)) })
	}
	values := []any{int64(1<<63 - 1), "-0.000001", 1e-300, false, "a'b\\ 🙂 " + round, moment,
		[]byte{0, 255, '\''}, moment, `{"b": ["雪"]}`}
	one("insert", add+returning, "new "+round, 1)
	one("update", pay, 3, 1)
	one("upsert", add+", (?, ?)"+upsert, "bob", 7, "upserted "+round, 8)
	one("cascading delete", "DELETE FROM book WHERE author_id = ?", 2)
	one("insert types", "INSERT INTO sample (big, amount, ratio, flag, note, born, raw, moment, doc, id)"+
		" VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, 3)", values...)
	one("update types", "UPDATE sample SET big = ?, amount = ?, ratio = ?, flag = ?, note = ?, born = ?,"+
		" raw = ?, moment = ?, doc = ? WHERE id = 1"+returning, values...)
	one("read types", "SELECT * FROM sample WHERE id > ? ORDER BY id FOR UPDATE", 0)
	one("delete types", "DELETE FROM sample WHERE id > ?"+returning, 1)
	one("begin", "BEGIN")
	one("update in transaction", pay, 5, 2)
	one("savepoint", "SAVEPOINT s")
	one("update after savepoint", pay, 6, 3)
	step(round+": duplicate", func() any { return errorOf(run(add, "ann", 0)) })
	one("rollback to", "ROLLBACK TO SAVEPOINT s")
	one("commit", "COMMIT")
	one("join", "SELECT a.name, a.balance, b.price FROM author a LEFT JOIN book b"+
		" ON b.author_id = a.id ORDER BY a.id, b.id")
}

func main() {
	clients := map[string]func(*url.URL){"pgx": onPgx, "go-sql-driver": onMySQL, "gorm": onGorm}
	clients[os.Args[1]](must(url.Parse(os.Args[2])))
}

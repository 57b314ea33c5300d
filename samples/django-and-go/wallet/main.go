// An ordinary wallet service, which docs/start/django-and-go.md takes into a global transaction.
package main

import (
	"database/sql"
	"log"
	"net/http"
	"os"
	"strconv"

	_ "github.com/go-sql-driver/mysql"
)

func pay(db *sql.DB) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		amount, err := strconv.Atoi(r.FormValue("amount"))
		if err != nil || amount <= 0 {
			http.Error(w, "the amount must be positive", http.StatusBadRequest)
			return
		}
		result, err := db.ExecContext(r.Context(),
			"UPDATE wallet SET balance = balance - ? WHERE name = ? AND balance >= ?",
			amount, r.FormValue("name"), amount)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		} else if changed, _ := result.RowsAffected(); changed == 0 {
			http.Error(w, "balance too low", http.StatusConflict)
		}
	}
}

func main() {
	db, err := sql.Open("mysql", os.Getenv("DSN"))
	if err != nil {
		log.Fatal(err)
	}
	http.Handle("/pay", pay(db))
	log.Fatal(http.ListenAndServe(os.Getenv("LISTEN"), nil))
}

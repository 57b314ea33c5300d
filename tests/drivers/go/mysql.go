package main

import (
	"context"
	"database/sql"
	"fmt"
	"net/url"
	"strings"

	_ "github.com/go-sql-driver/mysql"
)

// openSQL returns a pool of one connection, which has run INIT_SQL.
func openSQL(address *url.URL, options string) *sql.DB {
	driver, dsn := "pgx", address.String()
	if address.Scheme == "mysql" {
		driver = "mysql"
		dsn = fmt.Sprintf("%s@tcp(%s)%s?parseTime=true%s", address.User, address.Host, address.Path, options)
	}
	db := must(sql.Open(driver, dsn))
	db.SetMaxOpenConns(1)
	if initSQL != "" {
		must(db.Exec(initSQL))
	}
	return db
}

func scanAll(rows *sql.Rows) any {
	var all [][]any
	for rows.Next() {
		row := make([]any, len(must(rows.Columns())))
		for i := range row {
			row[i] = new(any)
		}
		check(rows.Scan(row...))
		all = append(all, row)
	}
	check(rows.Err())
	return all
}

func counts(result sql.Result) any {
	return []int64{must(result.RowsAffected()), must(result.LastInsertId())}
}

func onMySQL(address *url.URL) {
	ctx := context.Background()
	for _, mode := range []string{"interpolateParams=false", "interpolateParams=true"} {
		db := openSQL(address, "&"+mode)
		conn := must(db.Conn(ctx))
		plainSQL(mode, false, func(text string, values ...any) (any, error) {
			if strings.HasPrefix(text, "SELECT") {
				return scanAll(must(conn.QueryContext(ctx, text, values...))), nil
			}
			result, err := conn.ExecContext(ctx, text, values...)
			if err != nil {
				return nil, err
			}
			return counts(result), nil
		})
		check(conn.Close())
		step(mode+": batch", func() any {
			tx := must(db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted}))
			defer tx.Rollback()
			insert := must(tx.Prepare("INSERT INTO book (author_id, title, price) VALUES (?, ?, ?)"))
			var all []any
			for n := range 10 {
				all = append(all, counts(must(insert.Exec(2, mode, n))))
			}
			check(tx.Commit())
			return all
		})
		check(db.Close())
	}
}

package main

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/jackc/pgx/v5"
)

func onPgx(address *url.URL) {
	for _, mode := range []string{"cache_statement", "cache_describe", "describe_exec", "exec", "simple_protocol"} {
		pgxInMode(address, mode)
	}
}

func pgxInMode(address *url.URL, mode string) {
	ctx := context.Background()
	db := must(pgx.Connect(ctx, address.String()+"?default_query_exec_mode="+mode))
	defer db.Close(ctx)
	if initSQL != "" {
		must(db.Exec(ctx, initSQL))
	}
	check(db.Ping(ctx))
	collect := func(rows pgx.Rows, err error) (any, error) {
		if err != nil {
			return nil, err
		}
		all, err := pgx.CollectRows(rows, pgx.RowToMap)
		return []any{all, rows.CommandTag().String()}, err
	}
	plainSQL(mode, true, func(sql string, values ...any) (any, error) {
		for i := range values {
			sql = strings.Replace(sql, "?", fmt.Sprint("$", i+1), 1)
		}
		return collect(db.Query(ctx, sql, values...))
	})
	step(mode+": batch", func() any {
		var batch pgx.Batch
		for n := range 5 {
			batch.Queue("INSERT INTO book (author_id, title, price) VALUES ($1, $2, $3) RETURNING id", 2, mode, n)
		}
		batch.Queue("UPDATE book SET price = price + 1 WHERE id = ANY($1)", []int32{1, 2})
		batch.Queue("SELECT count(*) FROM book")
		results := db.SendBatch(ctx, &batch)
		var all []any
		for range batch.Len() {
			all = append(all, must(collect(results.Query())))
		}
		check(results.Close())
		return all
	})
	step(mode+": failed batch", func() any {
		var batch pgx.Batch
		batch.Queue("UPDATE tag SET name = $1", "lost")
		batch.Queue("INSERT INTO author (name) VALUES ($1)", "ann")
		return errorOf(nil, db.SendBatch(ctx, &batch).Close())
	})
}

package main

import (
	"context"
	"database/sql/driver"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

type rowScanner interface{ Scan(...any) error }

// document is an application's own type, whose methods a hook does not call.
type document string

func (d document) Value() (driver.Value, error) { return string(d), nil }

// queryFunc runs one text with values, and returns its first row.
type queryFunc func(ctx context.Context, text string, values ...any) rowScanner

func queryOf[R rowScanner](query func(context.Context, string, ...any) R) queryFunc {
	return func(ctx context.Context, text string, values ...any) rowScanner { return query(ctx, text, values...) }
}

func (h hook) runQuery(ctx context.Context, s step) (result string, err error) {
	text, values := s.Text, make([]any, len(s.Values))
	for i, value := range s.Values {
		text = strings.Replace(text, "?", "$"+strconv.Itoa(i+1), 1)
		switch value[0] {
		case "int":
			values[i] = must(strconv.Atoi(value[1]))
		case "decimal":
			values[i] = must(strconv.ParseFloat(value[1], 64))
		case "time":
			values[i] = must(time.Parse(time.RFC3339Nano, value[1]))
		case "json":
			values[i] = document(value[1])
		case "bool":
			values[i] = value[1] == "true"
		default:
			values[i] = value[1]
		}
	}
	work := func(_ execFunc, query queryFunc) error { return query(ctx, text, values...).Scan(&result) }
	if s.Batch > 0 && h.pool != nil {
		batch := &pgx.Batch{}
		for range s.Batch {
			batch.Queue(text, values...)
		}
		if s.Local == "auto" {
			return "", h.pool.SendBatch(ctx, batch).Close()
		}
		err = pgx.BeginFunc(ctx, h.pool, func(tx pgx.Tx) error { return tx.SendBatch(ctx, batch).Close() })
	} else if s.Local == "auto" {
		err = work(h.exec, h.query)
	} else {
		err = h.begin(ctx, work)
	}
	return result, err
}

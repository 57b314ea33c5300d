package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	_ "embed"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
)

const buyers, products = 4000, 1999

var (
	//go:embed checkout.txt
	script      string
	statements  = parseScript()
	checkouts   atomic.Int64
	errDeclined = errors.New("the payment is declined")
)

type statement struct {
	rows       int64
	text       string
	parameters []string
}

func parseScript() map[string][]statement {
	bySide := map[string][]statement{}
	for _, line := range regexp.MustCompile(`(?m)^(\w+) (\d+) (.*)`).FindAllStringSubmatch(script, -1) {
		s := statement{rows: must(strconv.ParseInt(line[2], 10, 64))}
		s.text = regexp.MustCompile(`:\w+`).ReplaceAllStringFunc(line[3], func(name string) string {
			s.parameters = append(s.parameters, name[1:])
			return fmt.Sprint("$", len(s.parameters))
		})
		bySide[line[1]] = append(bySide[line[1]], s)
	}
	return bySide
}

// run returns the number of rows.
func (s statement) run(ctx context.Context, tx *sql.Tx, values map[string]any) (count int64, err error) {
	var args []any
	for _, name := range s.parameters {
		args = append(args, values[name])
	}
	if strings.Contains(s.text, "RETURNING") {
		var order int64
		err = tx.QueryRowContext(ctx, s.text, args...).Scan(&order)
		values["order"] = order
		return 1, err
	} else if !strings.HasPrefix(s.text, "SELECT") {
		result, err := tx.ExecContext(ctx, s.text, args...)
		if err != nil {
			return 0, err
		}
		return result.RowsAffected()
	}
	rows, err := tx.QueryContext(ctx, s.text, args...)
	if err != nil {
		return 0, err
	}
	for rows.Next() {
		count++
	}
	return count, rows.Err()
}

func runLocally(ctx context.Context, db *sql.DB, statements []statement, values map[string]any, declines bool) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	for _, s := range statements {
		if count, err := s.run(ctx, tx, values); err != nil {
			return err
		} else if count != s.rows {
			return fmt.Errorf("%d rows from %s", count, s.text)
		} else if declines {
			return errDeclined
		}
	}
	return tx.Commit()
}

func checkout(ctx context.Context, _ account) error {
	n := checkouts.Add(1)
	buyer := n * 37 % buyers
	values := map[string]any{
		"one": 1, "state": "new", "buyer": buyer, "product": buyer * buyer % products,
		"email": fmt.Sprint("c", buyer, "@example.com"), "token": rand.Text(),
	}
	bothSides := func(ctx context.Context) error {
		if err := runLocally(ctx, payer.db, statements["payer"], values, false); err != nil {
			return err
		}
		return runLocally(ctx, payee.db, statements["payee"], values, n%10 == 0)
	}
	if way == "plain" {
		return bothSides(ctx)
	}
	return client.Retry(ctx, "checkout", bothSides)
}

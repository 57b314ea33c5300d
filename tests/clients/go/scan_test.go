package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"net/netip"
	"os"
	"reflect"
	"testing"
	"time"
	"uuid"

	"github.com/jackc/pgx/v5/pgtype"

	"treaty.invalid/treaty/treatysql"
)

// wholeNumber has only one of pgx's own interfaces for scanning.
type wholeNumber struct{ n pgtype.Int8 }

func (w *wholeNumber) ScanInt64(n pgtype.Int8) error { w.n = n; return nil }

// The oracle is pgx without the hook, which scans into more types than database/sql does.
func TestScanAcceptsWhatPgxAcceptsWithoutTheHook(t *testing.T) {
	const code = "'01000000-0000-0000-0000-000000000000'::uuid"
	type document struct{ A []int }
	cases := []struct {
		column string
		target any
		fails  bool
	}{
		{column: `ARRAY['a', '', 'é,"']`, target: []string{}},
		{column: "ARRAY[[1, 2], [3, 4]]", target: [][]int32{}},
		{column: "ARRAY[1, 2]::smallint[]", target: pgtype.FlatArray[byte]{}},
		{column: "ARRAY[1, NULL]", target: pgtype.Array[*int]{}},
		{column: "NULL::int[]", target: []int{}},
		{column: "NULL::int[]", target: &[]int{}},
		{column: "int4range(1, 5)", target: pgtype.Range[int32]{}},
		{column: `'{"A": [1]}'::jsonb`, target: document{}},
		{column: `'{"A": [1]}'::json`, target: map[string]any{}},
		{column: `'{"A": [1]}'::json`, target: []byte{}},
		{column: "'10.0.0.1'::inet", target: netip.Addr{}},
		{column: code, target: uuid.UUID{}},
		{column: code, target: [16]byte{}},
		{column: `'\x00ff'::bytea`, target: pgtype.PreallocBytes{}},
		{column: "7", target: wholeNumber{}},
		{column: "7", target: ""},
		{column: "ARRAY['2020-01-02 23:00'::timestamp]", target: []time.Time{}},
		{column: "NULL::text", target: sql.NullString{}},
		{column: "'2020-01-02 23:00'::timestamp", target: time.Time{}},
		{column: "300", target: int8(0), fails: true},
		{column: "ARRAY[1, NULL]", target: []int{}, fails: true},
	}
	plain := direct(t, captured)
	for name, dsn := range map[string]string{"proxy": os.Getenv("POSTGRESQL_PROXY_URL"), "direct": serverURL, "pgbouncer": bouncerURL + "?default_query_exec_mode=exec"} {
		db := must(treatysql.Open("pgx", dsn))
		defer db.Close()
		rolledBack(t, func(ctx context.Context) {
			for _, c := range cases {
				expected, got := reflect.New(reflect.TypeOf(c.target)), reflect.New(reflect.TypeOf(c.target))
				what := fmt.Sprintf("%s: %s into %T", name, c.column, c.target)
				if err := plain.QueryRow("SELECT " + c.column).Scan(expected.Interface()); (err != nil) != c.fails {
					t.Errorf("%s without the hook: %v", what, err)
				}
				err := db.QueryRowContext(ctx, addItem+" RETURNING "+c.column, rand.Text()).Scan(got.Interface())
				if (err != nil) != c.fails || err == nil && !reflect.DeepEqual(got.Interface(), expected.Interface()) {
					t.Errorf("%s: got %v and %v, expected %v", what, got.Elem(), err, expected.Elem())
				}
			}
		})
	}
}

package treatysql_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatysql"
	"treaty.invalid/treaty/treatytest"
)

// recorder is a driver with none of the optional interfaces, except that its
// statements convert their arguments. It logs what it executes.
type recorder struct {
	log     []string
	failSET error // returned for the next SET
	conns   int
}

func (r *recorder) Connect(context.Context) (driver.Conn, error) { r.conns++; return r, nil }
func (r *recorder) Driver() driver.Driver                        { return nil }
func (r *recorder) Prepare(query string) (driver.Stmt, error)    { return recordedStmt{r, query}, nil }
func (r *recorder) Close() error                                 { return nil }
func (r *recorder) Begin() (driver.Tx, error)                    { return r, r.record("BEGIN") }
func (r *recorder) Commit() error                                { return r.record("COMMIT") }
func (r *recorder) Rollback() error                              { return r.record("ROLLBACK") }

func (r *recorder) record(query string) (err error) {
	if strings.HasPrefix(query, "SET") {
		err, r.failSET = r.failSET, nil
	}
	if err == nil {
		r.log = append(r.log, strings.TrimPrefix(query, "SET treaty_xid_once = "))
	}
	return err
}

type recordedStmt struct {
	*recorder
	query string
}

func (s recordedStmt) NumInput() int                             { return strings.Count(s.query, "?") }
func (s recordedStmt) ColumnConverter(int) driver.ValueConverter { return driver.String }
func (s recordedStmt) Query([]driver.Value) (driver.Rows, error) { return nil, errors.New("no rows") }

func (s recordedStmt) Exec(args []driver.Value) (driver.Result, error) {
	if len(args) > 0 {
		s.query += fmt.Sprintf(" %#v", args[0])
	}
	return driver.ResultNoRows, s.record(s.query)
}

func open(t *testing.T) (*recorder, *sql.DB) {
	r := &recorder{}
	db := sql.OpenDB(treatysql.Wrap(r))
	t.Cleanup(func() { db.Close() })
	return r, db
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

var (
	none = treaty.Outside(context.Background())
	inA  = treaty.WithXID(none, "a:1:1")
	inB  = treaty.WithXID(none, "b:1:2")
)

func TestEachLocalTransactionOfAMinimalDriverNamesItsXID(t *testing.T) {
	r, db := open(t)
	stmt := must(db.PrepareContext(inA, "prepared ?"))
	must(stmt.ExecContext(inB, 7))
	must(stmt.ExecContext(none, 8))
	tx := must(db.BeginTx(inA, nil))
	must(tx.ExecContext(inA, "same"))
	must(tx.ExecContext(none, "plain"))
	must(tx.ExecContext(inB, "other"))
	must(0, tx.Commit())
	must(stmt.ExecContext(inB, 9))
	expected := []string{"'b:1:2'", `prepared ? "7"`, "''", `prepared ? "8"`,
		"'a:1:1'", "BEGIN", "same", "plain", "'b:1:2'", "other", "COMMIT", "'b:1:2'", `prepared ? "9"`}
	if !reflect.DeepEqual(r.log, expected) {
		t.Fatalf("got %q, expected %q", r.log, expected)
	}
}

func TestNothingRunsWithoutItsXID(t *testing.T) {
	r, db := open(t)
	refused := errors.New("unknown variable")
	r.failSET = refused
	if _, err := db.ExecContext(inA, "write"); !errors.Is(err, refused) {
		t.Error(err)
	}
	if _, err := db.ExecContext(treaty.WithXID(none, "a':1:1"), "write"); !errors.Is(err, treaty.ErrInvalidXID) {
		t.Error(err)
	}
	if _, err := db.BeginTx(inA, &sql.TxOptions{ReadOnly: true}); err == nil {
		t.Error("an option that the driver lacks was ignored")
	}
	if len(r.log) > 0 {
		t.Errorf("ran %q", r.log)
	}
}

// fieldError is an error of Bun's pgdriver, which has no SQLState method.
type fieldError map[byte]string

func (e fieldError) Field(code byte) string { return e[code] }
func (e fieldError) Error() string          { return fmt.Sprintf("ERROR: %s (SQLSTATE=%s)", e['M'], e['C']) }

func TestADriverThatNeedsTheProxyIsNamed(t *testing.T) {
	r, db := open(t)
	r.failSET = fieldError{'C': "42704", 'M': `unrecognized configuration parameter "treaty_xid_once"`}
	_, err := db.ExecContext(inA, "write")
	if text := fmt.Sprint(err); !strings.Contains(text, "cannot serve the driver treaty.invalid/treaty/treatysql_test,") || len(r.log) > 0 {
		t.Errorf("got %s, and ran %q", text, r.log)
	}
	if !treaty.IsConflict(fmt.Errorf("wrapped: %w", fieldError{'C': "40001"})) || treaty.IsConflict(err) {
		t.Error("the driver's conflict is not told from its other errors")
	}
}

func TestADeadConnectionIsReplaced(t *testing.T) {
	r, db := open(t)
	r.failSET = driver.ErrBadConn
	must(db.ExecContext(inA, "write"))
	if r.conns != 2 {
		t.Errorf("opened %d connections, expected 2", r.conns)
	}
}

func TestUnwrapReturnsTheDriversConnection(t *testing.T) {
	r, db := open(t)
	conn := must(db.Conn(none))
	defer conn.Close()
	must(0, conn.Raw(func(c any) error {
		if treatysql.Unwrap(c) != r {
			t.Errorf("got %T", treatysql.Unwrap(c))
		}
		return nil
	}))
}

func TestOnlyAContextThatWasNeverBoundIsMarked(t *testing.T) {
	r, db := open(t)
	must(must(db.Prepare("lost")).Exec())
	tx := must(db.Begin())
	must(tx.ExecContext(treaty.Outside(inA), "job"))
	must(tx.Exec("more"))
	must(0, tx.Commit())
	t.Setenv("TREATY_OUTSIDE", "yes")
	must(must(db.Prepare("migration")).Exec())
	expected := []string{"'' /* unbound */", "lost", "'' /* unbound */", "BEGIN", "'' /* outside a:1:1 */", "job", "more", "COMMIT", "''", "migration"}
	if !reflect.DeepEqual(r.log, expected) {
		t.Fatalf("got %q, expected %q", r.log, expected)
	}
}

func TestStatementsPassUnchangedOnlyInTheTestMode(t *testing.T) {
	r, db := open(t)
	t.Run("in a fixture's transaction", func(t *testing.T) {
		treatytest.Start(t)
		tx := must(db.Begin())
		must(0, must(treaty.New(treaty.Config{})).Transaction(none, "pay", func(ctx context.Context) error {
			_, err := tx.ExecContext(ctx, "UPDATE t")
			return err
		}))
		must(0, tx.Rollback())
	})
	must(must(db.Prepare("later")).ExecContext(inA))
	if expected := []string{"BEGIN", "UPDATE t", "ROLLBACK", "'a:1:1'", "later"}; !reflect.DeepEqual(r.log, expected) {
		t.Errorf("got %q, expected %q", r.log, expected)
	}
}

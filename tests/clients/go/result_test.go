package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"treaty.invalid/treaty"
)

// runAs runs work as a "handler" or as a saga's "step". It returns the result, or else the status.
func runAs[R any](kind string, barrier *treaty.Barrier[*sql.Tx], gid string, work func(*sql.Tx) (R, error)) string {
	var replayed R
	handler := barrier.Handler(treaty.Participant[*sql.Tx]{
		Action: func(_ context.Context, tx *sql.Tx, _ *treaty.Call) (any, error) { return work(tx) },
	})
	if kind == "step" {
		handler = treaty.SagaFunc[*sql.Tx, any]{Name: "s", Run: func(f *treaty.Flow[*sql.Tx], _ any) (_ any, err error) {
			replayed, err = treaty.Do(f, "a", func(_ context.Context, tx *sql.Tx, _ string) (R, error) { return work(tx) }, nil)
			return nil, err
		}}.Handler(barrier)
	}
	response := httptest.NewRecorder()
	handler.ServeHTTP(response, httptest.NewRequest("POST", "/?trans_type=saga&branch_id=1&op=action&gid="+gid,
		strings.NewReader(`{"saga": "s", "input": {}, "journal": [], "step": {"kind": "step", "name": "a"}}`)))
	if response.Code != 200 {
		return fmt.Sprint(response.Code)
	} else if kind == "step" {
		return fmt.Sprint(replayed)
	}
	return response.Body.String()
}

func TestARetryGetsTheResultOfTheWorkThatCommitted(t *testing.T) {
	eachDatabase(t, []string{"postgresql", "mysql", "sqlite"}, func(t *testing.T, database string) {
		barrier, _ := newBarrier(t, database)
		for _, kind := range []string{"handler", "step"} {
			for end, expected := range map[string]string{"commit": "1", "duplicate": "2", "rollback": "3"} {
				same(t, runAs(kind, barrier, kind+end, func(tx *sql.Tx) (int, error) {
					if end == "commit" {
						return 1, tx.Commit()
					}
					must(0, tx.Rollback())
					if end == "duplicate" {
						runAs(kind, barrier, kind+end, func(*sql.Tx) (int, error) { return 2, nil })
					}
					return 1, nil
				}), "500")
				same(t, runAs(kind, barrier, kind+end, func(*sql.Tx) (int, error) { return 3, nil }), expected)
			}
		}
		empty := func(tx *sql.Tx) (any, error) { return nil, tx.Commit() }
		runAs("handler", barrier, "empty", empty)
		same(t, runAs("handler", barrier, "empty", empty), "{}")
	})
}

func TestCommittedWorkWhoseResultCannotBeStoredIsPartial(t *testing.T) {
	barrier, db := newBarrier(t, "postgresql")
	must(db.Exec("ALTER TABLE " + barrier.Table + "_result ADD CHECK (false)"))
	for _, kind := range []string{"handler", "step"} {
		for _, result := range []any{1, func() {}} {
			gid, work := rand.Text(), func(tx *sql.Tx) (any, error) { return result, tx.Commit() }
			same(t, runAs(kind, barrier, gid, work), "500")
			same(t, runAs(kind, barrier, gid, work), "500")
			same(t, value(db, "SELECT min(reason) FROM "+barrier.Table+" WHERE gid = '"+gid+"'"), "partial")
		}
	}
}

func TestAStepWhoseResultCannotBeReplayedIsRolledBack(t *testing.T) {
	barrier, db := newBarrier(t, "postgresql")
	same(t, runAs("step", barrier, "a", func(tx *sql.Tx) (sql.Result, error) {
		return tx.Exec(insertItem("postgresql"), barrier.Table)
	}), "500")
	same(t, value(db, "SELECT count(*) FROM items WHERE id = '"+barrier.Table+"'"), "0")
}

package main

// The setup, the audit and the breakpoints, which only the demo needs.

import (
	"context"
	"database/sql"
	"errors"
	"net/http"
	"sync"
	"time"

	"treaty.invalid/treaty"
)

var armed sync.Map  // the points at which the next request pauses
var paused sync.Map // of each paused request: its release channel, and its token and xid

func breakpoint(ctx context.Context, point string) {
	if _, found := armed.LoadAndDelete(point); !found {
		return
	}
	released := make(chan struct{})
	paused.Store(released, object{"token": point, "xid": treaty.XID(ctx)})
	defer paused.Delete(released)
	select {
	case <-released:
	case <-time.After(time.Minute):
	}
}

type demoRequest struct {
	User, Point, Token string
	Balance            int64
}

func addDemoRoutes(db *sql.DB) {
	http.Handle("/wallet", route(func(r *http.Request, body demoRequest) (object, error) {
		if r.Method == http.MethodPost {
			_, err := db.ExecContext(r.Context(), "INSERT INTO wallet (user_id, balance) VALUES (?, ?)", body.User, body.Balance)
			return object{}, err
		}
		var balance int64
		err := db.QueryRow("SELECT balance FROM wallet WHERE user_id = ?", r.FormValue("user")).Scan(&balance)
		return object{"balance": balance}, err
	}))
	http.Handle("/audit", route(func(*http.Request, demoRequest) (object, error) {
		var money, undoRows int64
		err := db.QueryRow(`SELECT (SELECT coalesce(sum(balance), 0) FROM wallet),
			(SELECT count(*) FROM undo_log WHERE log_status = 0)`).Scan(&money, &undoRows)
		return object{"money": money, "left": object{"undo rows": undoRows}}, err
	}))
	http.Handle("/hold", route(func(_ *http.Request, body demoRequest) (object, error) {
		armed.Store(body.Point, true)
		return object{}, nil
	}))
	http.Handle("/holding", route(func(*http.Request, demoRequest) (object, error) {
		holds := []any{}
		paused.Range(func(_, hold any) bool {
			holds = append(holds, hold)
			return true
		})
		return object{"holding": holds}, nil
	}))
	http.Handle("/release", route(func(_ *http.Request, body demoRequest) (object, error) {
		var err error = refusal{http.StatusNotFound, errors.New("no request is paused there")}
		paused.Range(func(released, hold any) bool {
			if hold.(object)["token"] == body.Token {
				if _, found := paused.LoadAndDelete(released); found {
					close(released.(chan struct{}))
					err = nil
				}
			}
			return true
		})
		return object{}, err
	}))
}

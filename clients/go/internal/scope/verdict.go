package scope

import (
	"context"
	"errors"
	"reflect"
	"time"
)

// verdictTimeout keeps the application's own cancel from waiting long for a coordinator that is down.
const verdictTimeout = 2 * time.Second

// Verdict says why the deadlock detector has cancelled a statement. Reason is empty if it has not.
type Verdict struct {
	Reason  string `json:"reason"`
	Message string `json:"message"`
	Row     string `json:"row"`
}

// ExplainCancel rewrites the driver's error if the deadlock detector has caused it. The error keeps its
// type, so that the application sees the same as through the proxy. Start and Finish call it too. It accepts a nil receiver.
func (st *Statement) ExplainCancel(err error) {
	pg, ok := errors.AsType[pgError](err)
	if st == nil || st.askedForVerdict || !ok || pg.SQLState() != "57014" {
		return
	} else if st.scope == nil || st.scope.XID == "" || st.ctx.Err() != nil {
		return
	}
	st.askedForVerdict = true
	fields := reflect.Indirect(reflect.ValueOf(pg))
	client, err := orDefault(st.direct.local.coordinator)
	if err != nil || fields.Kind() != reflect.Struct {
		return
	}
	ctx, cancel := context.WithTimeout(st.ctx, verdictTimeout)
	defer cancel()
	verdict, err := client.Verdict(ctx, st.scope.XID)
	if err != nil || verdict.Reason == "" {
		return
	}
	code := "25000"
	if verdict.Reason == "deadlock" {
		code = "40001"
	}
	// The row's field is ConstraintName in pgx, and Constraint in lib/pq.
	for name, value := range map[string]string{"Code": code, "Message": verdict.Message, "ConstraintName": verdict.Row, "Constraint": verdict.Row} {
		if field := fields.FieldByName(name); field.CanSet() && field.Kind() == reflect.String {
			field.SetString(value)
		}
	}
}

package treatysql

import (
	"context"
	"database/sql/driver"
	"fmt"
	"reflect"

	"treaty.invalid/treaty/internal/scope"
)

const pgxPath = "github.com/jackc/pgx/v5/stdlib"

// bindingOf tells how a connection sends its values. Any other driver, such as a wrapper that
// may change them, gets no Encoder. This module imports no driver.
func bindingOf(inner driver.Conn) scope.Binding {
	binding := scope.Binding{Rereads: true}
	switch reflect.Indirect(reflect.ValueOf(inner)).Type().PkgPath() {
	case "github.com/lib/pq":
		binding.Encoder = scope.EncodePQ
	case pgxPath:
		if types := typeMapOf(inner); types != nil {
			pgx := reflect.ValueOf(inner).MethodByName("Conn").Call(nil)[0]
			mode := pgx.MethodByName("Config").Call(nil)[0].Elem().FieldByName("DefaultQueryExecMode")
			binding.Encoder, binding.Inlines = scope.PgxEncoder(types), fmt.Sprint(mode) == "simple protocol"
		}
	}
	return binding
}

func (c ownConn) Binding(_ context.Context, _ int, query string) scope.Binding {
	if c.binding == nil {
		binding := bindingOf(c.inner)
		c.binding = &binding
	}
	binding := *c.binding
	binding.Query, binding.HidesCount = query, c.hidesCount
	for _, arg := range c.args {
		if arg.Name != "" {
			return scope.Binding{}
		}
		binding.Values = append(binding.Values, arg.Value)
	}
	return binding
}

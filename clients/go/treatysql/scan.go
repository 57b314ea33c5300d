package treatysql

// pgx implements driver.RowsColumnScanner, and so scans into slices, ranges and other types that
// database/sql rejects. Rows that the hook has wrapped must accept the same destinations, or a
// query would work only outside a global transaction. The driver's rows may be closed by then,
// so pgx's type map converts the stored value.

import (
	"database/sql"
	"database/sql/driver"
	"errors"
	"reflect"
	"strconv"
	"strings"
	"time"

	"treaty.invalid/treaty/internal/scope"
)

// typeMap is a *pgtype.Map. This module imports no driver.
type typeMap interface {
	scope.TypeMap
	Scan(oid uint32, format int16, source []byte, dest any) error
}

// typeMapOf returns nil unless the connection is pgx's.
func typeMapOf(inner driver.Conn) typeMap {
	t := reflect.TypeOf(inner)
	if t.Kind() != reflect.Pointer || t.Elem().PkgPath() != pgxPath {
		return nil
	}
	pgx := reflect.ValueOf(inner).MethodByName("Conn").Call(nil)[0]
	types, _ := pgx.MethodByName("TypeMap").Call(nil)[0].Interface().(typeMap)
	return types
}

func (r *rows) NextRow() error {
	if len(r.current) != len(r.names) {
		r.current = make([]driver.Value, len(r.names))
	}
	return r.Next(r.current)
}

func (r *rows) ScanColumn(ctx driver.ScanContext, index int, dest any) error {
	types := r.conn.types
	if types == nil || dest == nil || !needsTypeMap(reflect.TypeOf(dest)) {
		return sql.ConvertAssign(ctx, dest, r.current[index])
	} else if v := reflect.ValueOf(dest); v.Kind() == reflect.Pointer && v.IsNil() {
		return errors.New("destination pointer is nil")
	}
	const textFormat = 0
	oid := oidOf(types, r.columns[index].typeName)
	text, err := types.Encode(oid, textFormat, r.current[index], []byte{}) // nil for NULL
	if err != nil {
		return err
	}
	return types.Scan(oid, textFormat, text, dest)
}

// needsTypeMap reports whether pgx scans into a destination itself, instead of leaving it to
// database/sql. Keep it equal to the negation of isSQLScanDestination in pgx's stdlib.
func needsTypeMap(t reflect.Type) bool {
	type (
		arraySetter  interface{ ScanIndexType() any }
		bytesScanner interface{ ScanBytes([]byte) error }
	)
	const pointersMax = 8 // a type may point to itself
	for range pointersMax {
		switch kind := t.Kind(); {
		case t.Implements(reflect.TypeFor[sql.Scanner]()):
			return false
		case t.Implements(reflect.TypeFor[arraySetter]()) || t.Implements(reflect.TypeFor[bytesScanner]()):
			return true
		case kind == reflect.Pointer:
			t = t.Elem()
		case kind == reflect.Slice:
			return t.Elem().Kind() != reflect.Uint8
		case kind == reflect.Struct:
			return !t.ConvertibleTo(reflect.TypeFor[time.Time]())
		default:
			return kind == reflect.Array || kind == reflect.Map
		}
	}
	return true
}

// oidOf takes a column's DatabaseTypeName, which is the name of a type in upper case, or the OID
// of one that pgx does not know. For the result 0, pgx infers the type from the destination.
func oidOf(types typeMap, name string) uint32 {
	if oid, err := strconv.ParseUint(name, 10, 32); err == nil {
		return uint32(oid)
	}
	found := reflect.ValueOf(types).MethodByName("TypeForName").Call([]reflect.Value{reflect.ValueOf(strings.ToLower(name))})[0]
	if found.IsNil() {
		return 0
	}
	return uint32(found.Elem().FieldByName("OID").Uint())
}

package scope

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"strings"
	"time"
)

// Encoder returns an argument for a parameter of the type text. Read as the type oid, that text
// means what the driver sends for the value. ok is false on any doubt.
type Encoder func(oid uint32, value any) (argument any, ok bool)

const (
	oidBytea     = 17
	oidDate      = 1082
	oidTimestamp = 1114

	textFormat = 0
	pgtypePath = "github.com/jackc/pgx/v5/pgtype"
)

// Each line of these two sets has a type and its array.
var (
	// binaryTypes are those whose text and binary forms agree in pgx's own codecs.
	binaryTypes = setOf[uint32](
		16, 1000, // boolean
		20, 1016, // bigint
		21, 1005, // smallint
		23, 1007, // integer
		25, 1009, // text
		701, 1022, // double precision
		1042, 1014, // character
		1043, 1015, // character varying
		oidDate, 1182,
		oidTimestamp, 1115,
		1184, 1185, // timestamptz
		1700, 1231, // numeric
		2950, 2951, // uuid
	)
	// lossyTypes each keep another part of the same Go value.
	lossyTypes = setOf[uint32](
		700, 1021, // real
		701, 1022, // double precision
		oidDate, 1182,
		oidTimestamp, 1115,
		1184, 1185, // timestamptz
	)
)

// pureTypes lists, by package, the types whose methods are known to have no effect.
var pureTypes = map[string]map[string]bool{
	"time":                          setOf("Time"),
	"uuid":                          setOf("UUID"),
	"database/sql":                  setOf("NullBool", "NullFloat64", "NullInt16", "NullInt32", "NullInt64", "NullString", "NullTime"),
	pgtypePath:                      setOf("Bool", "Date", "Float8", "Int2", "Int4", "Int8", "Numeric", "Text", "Timestamp", "Timestamptz", "UUID"),
	"github.com/google/uuid":        setOf("UUID", "NullUUID"),
	"github.com/gofrs/uuid/v5":      setOf("UUID", "NullUUID"),
	"github.com/shopspring/decimal": setOf("Decimal", "NullDecimal"),
	"gorm.io/gorm":                  setOf("DeletedAt"),
}

func setOf[T comparable](members ...T) map[T]bool {
	set := map[T]bool{}
	for _, member := range members {
		set[member] = true
	}
	return set
}

// EncodePQ is the Encoder of lib/pq, whose text for a value is the same for each type but bytea.
func EncodePQ(oid uint32, value any) (any, bool) {
	switch v := value.(type) {
	case nil, int64, float64, bool, time.Time:
		return value, true
	case string:
		return value, oid != oidBytea
	case []byte: // binary_parameters changes its meaning for other types, and releases differ on nil
		if oid == oidBytea && v != nil && len(v) <= compiledBytesMax {
			return `\x` + hex.EncodeToString(v), true
		}
	}
	return nil, false
}

// TypeMap is a *pgtype.Map. This module imports no driver.
type TypeMap interface {
	Encode(oid uint32, format int16, value any, buffer []byte) ([]byte, error)
	FormatCodeForOID(oid uint32) int16
}

// PgxEncoder returns the Encoder of a connection of pgx. Whether pgx knows a parameter's type depends
// on its mode and on what the application has prepared, so a value must mean the same either way.
func PgxEncoder(types TypeMap) Encoder {
	typeForOID := reflect.ValueOf(types).MethodByName("TypeForOID")
	return func(oid uint32, value any) (any, bool) {
		if _, isString := value.(string); isString || value == nil {
			return value, true // no codec sees these
		}
		_, isBytes := value.([]byte)
		if isBytes != (oid == oidBytea) || !isBytes && !binaryTypes[oid] && types.FormatCodeForOID(oid) != textFormat {
			return nil, false
		}
		if !isPure(reflect.TypeOf(value)) || hasCustomCodec(typeForOID.Call([]reflect.Value{reflect.ValueOf(oid)})[0]) {
			return nil, false
		}
		typed, err := types.Encode(oid, textFormat, value, []byte{})
		if err != nil {
			return nil, false
		}
		// After an error here, pgx cannot send the value without its type either.
		if untyped, err := types.Encode(0, textFormat, value, []byte{}); err == nil && !meansSame(oid, typed, untyped) {
			return nil, false
		} else if typed == nil {
			return nil, true
		}
		return string(typed), true
	}
}

func meansSame(oid uint32, typed, untyped []byte) bool {
	if (typed == nil) != (untyped == nil) || !bytes.HasPrefix(untyped, typed) {
		return false
	}
	// The server ignores the zone of a timestamp, and the time of a date.
	rest := string(untyped[len(typed):])
	return rest == "" || oid == oidTimestamp && rest == "Z" || oid == oidDate && rest[0] == ' ' && strings.HasSuffix(rest, "Z")
}

// isPure reports whether encoding a value of that type runs none of the application's methods.
func isPure(t reflect.Type) bool {
	const nestingMax = 4 // a type may be its own element
	for depth := 0; depth < nestingMax; depth, t = depth+1, t.Elem() {
		if pureTypes[t.PkgPath()][t.Name()] {
			return true
		} else if t.PkgPath() != "" && reflect.PointerTo(t).NumMethod() > 0 {
			return false
		}
		if kind := t.Kind(); kind != reflect.Pointer && kind != reflect.Slice && kind != reflect.Array {
			return kind >= reflect.Bool && kind <= reflect.Uint64 || kind == reflect.Float64 || kind == reflect.String
		}
	}
	return false
}

// hasCustomCodec examines a *pgtype.Type, which is nil for a type that pgx does not know.
func hasCustomCodec(pgType reflect.Value) bool {
	if pgType.IsNil() {
		return false
	}
	codec := reflect.Indirect(pgType.Elem().FieldByName("Codec").Elem())
	if codec.Kind() != reflect.Struct || codec.Type().PkgPath() != pgtypePath {
		return true
	}
	element := codec.FieldByName("ElementType")
	return element.IsValid() && hasCustomCodec(element)
}

package treaty

// Finds the fields of a step's result that encoding/json omits, without an error,
// because embedded structs use the same name.

import (
	"fmt"
	"reflect"
	"strings"
)

// jsonField is a field that competes for a name in a JSON object.
type jsonField struct {
	name   string
	owner  string // the embedded structs that lead to it, as in "Order.Model."
	goName string
	index  []int
	tagged bool
}

func tagName(field reflect.StructField) string {
	name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
	return name
}

func indirectType(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

func embedsStruct(field reflect.StructField) bool {
	return field.Anonymous && indirectType(field.Type).Kind() == reflect.Struct
}

// isInlined reports whether the field's own fields become members of the outer object.
func isInlined(field reflect.StructField) bool { return embedsStruct(field) && tagName(field) == "" }

// jsonFields walks types, not values, because the fields of a nil embedded pointer compete too.
func jsonFields(t reflect.Type, owner string, parent []int, visiting map[reflect.Type]bool) (fields []jsonField) {
	if visiting[t] {
		return nil
	}
	visiting[t] = true
	defer delete(visiting, t)
	for i := 0; i < t.NumField(); i++ {
		field, index := t.Field(i), append(parent[:len(parent):len(parent)], i)
		switch name := tagName(field); {
		case field.Tag.Get("json") == "-" || !field.IsExported() && !embedsStruct(field):
		case isInlined(field):
			fields = append(fields, jsonFields(indirectType(field.Type), owner+field.Name+".", index, visiting)...)
		case name == "":
			fields = append(fields, jsonField{field.Name, owner, field.Name, index, false})
		default:
			fields = append(fields, jsonField{name, owner, field.Name, index, true})
		}
	}
	return fields
}

// findAmbiguity describes the first non-zero field of the struct v that loses its name, or
// returns "". A struct that redeclares a name of a struct that it embeds does so deliberately.
func findAmbiguity(v reflect.Value) string {
	fields := jsonFields(v.Type(), "", nil, map[reflect.Type]bool{})
	for i, field := range fields {
		rival, shadowed := "", false
		for j, other := range fields {
			if i == j || other.name != field.name {
				continue
			}
			shallower := len(other.index) < len(field.index)
			shadowed = shadowed || shallower && strings.HasPrefix(field.owner, other.owner)
			if shallower || len(other.index) == len(field.index) && (other.tagged || !field.tagged) {
				rival = other.owner + other.goName
			}
		}
		if rival == "" || shadowed {
			continue
		}
		if value, err := v.FieldByIndexErr(field.index); err == nil && !value.IsZero() {
			return fmt.Sprintf("drops %s%s of %s, because %s has the same name; name the embedded structs, or give them json tags",
				field.owner, field.goName, v.Type(), rival)
		}
	}
	return ""
}

package treaty

// Finds the fields of a step's result that encoding/json omits or overwrites, without
// an error, because embedded structs or maps use the same name.

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// jsonField is a field that competes for a name in a JSON object.
type jsonField struct {
	name   string // "" for an embedded map or raw object, which takes all other names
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

// hasEmbedOption reports whether the field's tag embeds it. encoding/json ignores that option after a name.
func hasEmbedOption(field reflect.StructField) bool {
	options, unnamed := strings.CutPrefix(field.Tag.Get("json"), ",")
	return unnamed && slices.Contains(strings.Split(options, ","), "embed")
}

// isInlined reports whether the field's own fields become members of the outer object.
func isInlined(field reflect.StructField) bool {
	return indirectType(field.Type).Kind() == reflect.Struct && (field.Anonymous && tagName(field) == "" || hasEmbedOption(field))
}

// isCatchAll reports whether the field is a map or raw object whose entries become members of the outer object.
func isCatchAll(field reflect.StructField) bool {
	t := indirectType(field.Type)
	return hasEmbedOption(field) && (t.Kind() == reflect.Map && t.Key().Kind() == reflect.String || t == reflect.TypeFor[json.RawMessage]())
}

// jsonFields walks types, not values, because the fields of a nil embedded pointer compete too.
func jsonFields(t reflect.Type, owner string, parent []int, visiting map[reflect.Type]bool) (fields []jsonField) {
	if visiting[t] {
		return nil
	}
	visiting[t] = true
	defer delete(visiting, t)
	for i := 0; i < t.NumField(); i++ {
		field, index := t.Field(i), append(slices.Clip(parent), i)
		switch name := tagName(field); {
		case field.Tag.Get("json") == "-" || !field.IsExported() && !embedsStruct(field):
		case isInlined(field):
			fields = append(fields, jsonFields(indirectType(field.Type), owner+field.Name+".", index, visiting)...)
		case isCatchAll(field):
			fields = append(fields, jsonField{"", owner, field.Name, index, false})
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
		if field.name == "" && rival == "" {
			if loss := findCollision(v, field, fields); loss != "" {
				return loss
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

// findCollision describes an entry of the struct v's catch-all that a replay would decode
// into one of the other fields, or returns "". Decoding ignores the case of a name.
func findCollision(v reflect.Value, catchAll jsonField, fields []jsonField) string {
	value, err := v.FieldByIndexErr(catchAll.index)
	if err != nil || value.IsZero() {
		return ""
	}
	var entries map[string]json.RawMessage
	encoded, _ := json.Marshal(value.Interface()) // it has been encoded as a part of v
	_ = json.Unmarshal(encoded, &entries)
	for _, field := range fields {
		for name := range entries {
			if field.name != "" && strings.EqualFold(name, field.name) {
				return fmt.Sprintf("overwrites %s%s of %s with an entry of %s%s that has the same name; remove that entry, or the option embed",
					field.owner, field.goName, v.Type(), catchAll.owner, catchAll.goName)
			}
		}
	}
	return ""
}

package scope

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// This file keeps a text's literals out of pg_stat_statements, which would store them with its EXPLAIN.
// clients/README.md has the steps, under "Texts with literals".

// literalValuesMax keeps the values of a batch's texts within one request.
const literalValuesMax = 65535/explainedMax - 1

var literal = regexp.MustCompile(`'|\$\D|(?:^|[^\w$])\d`)

// literalText is a statement that capture explains itself.
type literalText struct {
	types     []uint32
	arguments []any // the text, and then its values
}

// call returns the SQL that takes the place of before_read(). Its parameters begin at that number.
func (t *literalText) call(first int) string {
	return fmt.Sprintf("treaty_at.before_statement($%d, ARRAY[%s]::pg_catalog.text[], '{%s}')", first,
		listParameters("", "", first+1, len(t.types)), strings.ReplaceAll(strings.Trim(fmt.Sprint(t.types), "[]"), " ", ","))
}

// bindLiteralText returns nil if the query needs its own EXPLAIN. With isStale it can have no plan, because
// the driver's prepared statement may read a value as another type than capture does; see keepsTypes.
func (st *Statement) bindLiteralText(conn Conn, b Binding) (_ *literalText, isStale bool, _ error) {
	if !literal.MatchString(b.Query) && !(b.Inlines && len(b.Values) > 0) || !isText(b.Query) {
		return nil, false, nil
	}
	text := &literalText{arguments: []any{b.Query}}
	if len(b.Values) == 0 {
		return text, false, nil
	} else if b.Encoder == nil || len(b.Values) > literalValuesMax ||
		b.Inlines && len(placeholder.FindAllString(b.Query, -1)) != len(b.Values) { // each literal would get its own type
		return nil, false, nil
	}
	types, err := conn.Query(st.ctx, "SELECT treaty_at.parameter_types($1)", b.Query)
	if err != nil || json.Unmarshal([]byte(types), &text.types) != nil || len(text.types) != len(b.Values) {
		return nil, false, err
	}
	for i, value := range b.Values {
		argument, ok := b.Encoder(text.types[i], value)
		if rendered, _ := argument.(string); !ok || !isText(rendered) {
			return nil, false, nil
		}
		text.arguments = append(text.arguments, argument)
	}
	if d := st.direct; !b.Inlines && !d.keepsTypes(b.Query, text.types) && !slices.Equal(d.firstTypes[b.Query], text.types) {
		return nil, true, nil
	}
	return text, false, nil
}

// isText reports whether the server accepts s. Its error must be about the application's own parameter.
func isText(s string) bool { return utf8.ValidString(s) && !strings.Contains(s, "\x00") }

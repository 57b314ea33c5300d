package scope

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// This file replaces the EXPLAIN of a repeated text, and of one whose literals pg_stat_statements would keep.
// clients/README.md has the steps, under "Compiled probes", "Gates" and "Texts with literals".

const (
	compiledBytesMax = 16 << 10 // of a text, and of its values
	// rereadBytesMax keeps a request small enough for treatypgx to replay. A binary array has six times the size of its text.
	rereadBytesMax = 4 << 10
)

var placeholder = regexp.MustCompile(`\$[0-9]`)

// Binding is a single query as its driver will send it.
type Binding struct {
	Query   string
	Values  []any
	Encoder Encoder // nil if the hook does not know the driver
	Mode    any     // the driver's option that sends the Values, for Explainer.Ask
	// Inlines is true if the driver may replace each placeholder with a literal.
	Inlines bool
	// Rereads is true if the hook can drop the result and send the query again.
	Rereads bool
	// HidesCount is true if the hook learns how many rows a write has changed only from the rows that it returns.
	HidesCount bool
}

// compiledProbe is a result of treaty_at.compile_text().
type compiledProbe struct {
	Types    []uint32
	Plain    bool
	Gate     string
	ReadGate string `json:"read_gate"`
	ByKey    bool   `json:"by_key"`

	source       string
	values       string // an SQL array of $2, $3…
	placeholders int    // at least as many as the text has
}

// boundProbe is a compiled probe with the values of one statement.
type boundProbe struct {
	*compiledProbe
	arguments []any
	follows   bool // after_text() is the only probe
	gates     bool // the hook can send the gate, and then the application's text
}

// bindProbe returns nil if the statement takes the four steps.
func (st *Statement) bindProbe(conn Explainer) (*boundProbe, error) {
	d := st.direct
	if d.login == "" || len(st.queries) != 1 || !hasPlan(st.Text, st.queries[0]) {
		return nil, nil
	}
	binding := conn.Binding(st.ctx, 0, st.queries[0])
	if binding.Encoder == nil || len(binding.Query) > compiledBytesMax {
		return nil, nil
	}
	st.key = probeKey{d.login, binding.Query}
	probe, due := d.target.compiled.lookUp(st.key, time.Now())
	if due {
		source, err := conn.Query(st.ctx, "SELECT treaty_at.compile_text($1)", binding.Query)
		if err != nil {
			return nil, err
		}
		probe = parseProbe(source, binding.Query)
		d.target.compiled.store(st.key, probe, time.Now())
	}
	// A parameter has one type, but each of its literals would get its own.
	if probe == nil || len(probe.Types) != len(binding.Values) || binding.Inlines && probe.placeholders != len(probe.Types) ||
		!d.keepsTypes(binding.Query, probe.Types) {
		return nil, nil
	}
	arguments, size := []any{probe.source}, 0
	for i, value := range binding.Values {
		argument, ok := binding.Encoder(probe.Types[i], value)
		text, _ := argument.(string)
		if size += len(text); !ok || size > compiledBytesMax || !isText(text) {
			return nil, nil
		}
		arguments = append(arguments, argument)
	}
	rereads := binding.Rereads && size <= rereadBytesMax
	// The gate repeats parameters, and needs each to have its type.
	gates := rereads && probe.Gate != "" && !(binding.Inlines && len(binding.Values) > 0)
	return &boundProbe{probe, arguments, rereads && probe.Plain, gates}, nil
}

// parseProbe returns nil for NULL.
func parseProbe(source, query string) *compiledProbe {
	probe := &compiledProbe{source: source, placeholders: len(placeholder.FindAllString(query, -1))}
	if json.Unmarshal([]byte(source), probe) != nil {
		return nil
	}
	probe.Gate = cmp.Or(probe.Gate, probe.ReadGate)
	probe.values = "ARRAY[" + listParameters("", "", 2, len(probe.Types)) + "]::pg_catalog.text[]"
	return probe
}

func listParameters(prefix, suffix string, first, count int) string {
	items := make([]string, count)
	for i := range items {
		items[i] = prefix + "$" + strconv.Itoa(first+i) + suffix
	}
	return strings.Join(items, ", ")
}

// keepsTypes guards against DDL that changes what a value means, as from timestamp to timestamptz.
// A statement in pgx's cache then keeps its old types, and so does an EXPLAIN of the same age.
// So each connection explains a text with such a type once, and always after the types have changed.
func (d *Direct) keepsTypes(query string, types []uint32) bool {
	if first, ok := d.firstTypes[query]; ok {
		return reflect.DeepEqual(first, types)
	}
	for _, oid := range types {
		if lossyTypes[oid] {
			if d.firstTypes == nil || len(d.firstTypes) >= cachedTextsMax {
				d.firstTypes = map[string][]uint32{}
			}
			d.firstTypes[query] = types
			return false
		}
	}
	return true
}

// isClear runs before_text() or after_text().
func (st *Statement) isClear(conn Conn, function string) (bool, error) {
	answer, err := conn.Query(st.ctx, "SELECT treaty_at."+function+"($1, "+st.compiled.values+")", st.compiled.arguments...)
	if err == nil {
		st.direct.target.compiled.noteAnswer(st.key, answer, time.Now())
	}
	return answer == "clear", err
}

// checkPlainRead is the only probe of a plain SELECT, which has run. Unless that is clear,
// it waits for the holders, and the hook must drop the rows and read again.
func (st *Statement) checkPlainRead(conn Conn, repeatable bool) (again bool, _ error) {
	if isClear, err := st.isClear(conn, "after_text"); isClear || err != nil {
		return false, err
	} else if !repeatable {
		return false, fmt.Errorf("%w: a read of %s may have seen an undecided row; roll back and try again",
			ErrConflict, cmp.Or(st.scope.XID, "outside code"))
	}
	err := st.probePlans(conn)
	return err == nil, err
}

// GateNotice is the SQLSTATE of the notice by which a gated write asks for after_gate().
const GateNotice = "01T01"

// NoticeReader is a Conn that knows whether the gated statement has had a GateNotice.
type NoticeReader interface {
	HadGateNotice() bool
}

// checkGate follows a gated statement. If the gate was shut, it probes, and the hook must send the application's own text.
func (st *Statement) checkGate(conn Conn, hasRows bool) (again bool, err error) {
	cache, probe, answer := &st.direct.target.compiled, st.compiled, "clear"
	reads := probe.Plain || probe.ReadGate != ""
	notices, seesNotices := conn.(NoticeReader)
	switch st.Gate = ""; {
	case reads && !hasRows:
		answer, err = conn.Query(st.ctx, "SELECT CASE WHEN treaty_at.was_shut() THEN 'shut' ELSE 'clear' END")
	case !reads && !(probe.ByKey && hasRows && seesNotices && !notices.HadGateNotice()):
		answer, err = conn.Query(st.ctx, "SELECT treaty_at.after_gate($1, "+probe.values+")", probe.arguments...)
	}
	if err != nil {
		return false, err
	}
	if cache.noteGate(st.key, answer, time.Now()); answer != "shut" {
		st.mayBeFirstWrite = st.mayBeFirstWrite && !probe.Plain
		return false, nil
	}
	err = st.probeCompiled(conn)
	return err == nil, err
}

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

// hiddenPlan returns a *literalText or a plan for a query with literals, or "" if it can have neither.
// After nil the query needs its own EXPLAIN. The server renders the values through asker, which may be nil.
func (st *Statement) hiddenPlan(conn Conn, b Binding, asker Explainer) (any, error) {
	if !literal.MatchString(b.Query) && !(b.Inlines && len(b.Values) > 0) || !isText(b.Query) {
		return nil, nil
	}
	text := &literalText{arguments: []any{b.Query}}
	if len(b.Values) == 0 {
		return text, nil
	}
	types, err := conn.Query(st.ctx, "SELECT treaty_at.parameter_types($1)", b.Query)
	if err != nil {
		return nil, err
	}
	isTyped := json.Unmarshal([]byte(types), &text.types) == nil && len(text.types) == len(b.Values)
	if b.Inlines { // each literal gets its own type
		isTyped = isTyped && len(placeholder.FindAllString(b.Query, -1)) == len(b.Values)
	} else if types == "" {
		return nil, nil // its EXPLAIN fails too
	} else if d := st.direct; !isTyped || !d.keepsTypes(b.Query, text.types) && !slices.Equal(d.firstTypes[b.Query], text.types) {
		return "", nil // the driver rewrites the text, or its prepared statement reads a value as another type
	}
	if isTyped && text.render(b) {
		return text, nil
	} else if asker == nil || slices.ContainsFunc(b.Values, func(value any) bool { return !Reusable(value) }) {
		return "", nil
	}
	var sql string
	if b.Inlines {
		sql = fmt.Sprintf("SELECT treaty_at.explain(pg_catalog.format($%d, %s))", len(b.Values)+1, listParameters("", "", 1, len(b.Values)))
		b.Values = append(slices.Clip(b.Values), asFormat(b.Query))
	} else if sql, err = conn.Query(st.ctx, "SELECT treaty_at.plan_query($1)", b.Query); err != nil || sql == "" {
		return nil, err
	}
	if plan, err := asker.Ask(st.ctx, sql, b); err != nil || plan != "" {
		return plan, err
	}
	return nil, nil // its EXPLAIN fails too
}

// render adds the values to the arguments, and reports whether each has a sure text.
func (t *literalText) render(b Binding) bool {
	if b.Encoder == nil || len(b.Values) > literalValuesMax {
		return false
	}
	for i, value := range b.Values {
		argument, ok := b.Encoder(t.types[i], value)
		if rendered, _ := argument.(string); !ok || !isText(rendered) {
			return false
		}
		t.arguments = append(t.arguments, argument)
	}
	return true
}

// asFormat makes PostgreSQL's format() put a string in place of each placeholder, as pgx does in its simple mode.
func asFormat(query string) string {
	var format strings.Builder
	query = strings.ReplaceAll(query, "%", "%%")
	l, copied := lexer{rest: query}, 0
	for token := l.next(); token != ""; token = l.next() {
		start := len(query) - len(l.rest)
		if rest := strings.TrimLeft(l.rest, "0123456789"); token == "$" && rest != l.rest {
			l.rest = rest
			format.WriteString(query[copied:start-1] + " %" + query[start:len(query)-len(rest)] + "$L ")
			copied = len(query) - len(rest)
		}
	}
	return format.String() + query[copied:]
}

// isText reports whether the server accepts s. Its error must be about the application's own parameter.
func isText(s string) bool { return utf8.ValidString(s) && !strings.Contains(s, "\x00") }

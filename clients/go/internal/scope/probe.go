package scope

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"strings"
	"time"
)

// This file makes a statement wait for the undecided changes that fit its conditions, if its
// connection has treaty.reads. clients/README.md has the steps, under "Reads that wait".

const (
	explainPrefix = "EXPLAIN (VERBOSE, FORMAT JSON) "
	explainedMax  = 100 // statements of a batch
	rereadsMax    = 10
)

// creates matches the effects that a plan does not show.
var creates = regexp.MustCompile(`(?i)\b(?:DECLARE|INTO)\b`)

// Explainer is a Conn that has the parameters of the application's call.
type Explainer interface {
	Conn
	// Binding describes the call's query at that index.
	Binding(ctx context.Context, index int, query string) Binding
	// Explain runs sql with the parameters of the call's query at that index, and returns its only value.
	// It returns "" unless they are all Reusable.
	Explain(ctx context.Context, index int, sql string) (string, error)
	// Ask runs sql with the Values of that query's Binding, and returns its only value.
	Ask(ctx context.Context, sql string, b Binding) (string, error)
}

// Replayer is a Conn that repeats a call below its driver. It uses the earlier plans, but a compiled probe or the extension leaves none.
type Replayer interface {
	// ExplainRequest runs the call's only query behind a prefix, and returns its only value, or "" if it cannot.
	ExplainRequest(prefix, query string) (string, error)
}

// Reusable reports whether an EXPLAIN can take an argument before its statement does.
func Reusable(argument any) bool {
	if _, isStream := argument.(io.Reader); isStream || argument == nil {
		return !isStream
	}
	switch t := reflect.TypeOf(argument); t.String() {
	case "pgx.NamedArgs", "pgx.StrictNamedArgs":
		return true
	case "pgx.QueryResultFormats": // it has one for each of the statement's columns
		return false
	default:
		// Another pgx.QueryRewriter could drop the EXPLAIN, and so run the statement twice.
		_, rewrites := t.MethodByName("RewriteQuery")
		return !rewrites
	}
}

// learnReads asks once whether the connection probes.
func (d *Direct) learnReads(ctx context.Context, conn Conn) error {
	if d.probes != "" {
		return nil
	}
	probes, err := conn.Query(ctx, "SELECT CASE WHEN coalesce(pg_catalog.current_setting('treaty.reads', true), '') <> '' OR treaty_at.waits_by_default(true)"+
		" THEN pg_catalog.format('on %I %I', pg_catalog.current_database(), current_user) ELSE 'off' END")
	if err == nil {
		d.probes, d.login, _ = strings.Cut(probes, " ")
	}
	return err
}

// probe waits for the present holders, or leaves that to Finish for a plain SELECT.
func (st *Statement) probe(conn Conn) (err error) {
	// Capture finds the rows to keep locked by the plan, so under an xid a locking statement probes even if reads do not wait.
	if st.direct.local.hooked || st.direct.probes != "on" && st.Lock == NoLock || st.Scans == NoScan {
		return nil
	}
	st.Probes = true
	if st.saysNoWait = st.NoWait; st.saysNoWait { // no plan shows it
		if err := conn.Exec(st.ctx, "SET LOCAL treaty.nowait = on"); err != nil {
			return err
		}
	}
	if st.direct.probes != "on" && st.guarded {
		return nil
	}
	explainer, ok := conn.(Explainer)
	if !ok {
		return st.probePlans(conn)
	}
	if st.compiled, err = st.bindProbe(explainer); err != nil {
		return err
	} else if st.compiled == nil {
		return st.probePlans(conn)
	} else if !st.compiled.gates || !st.direct.target.compiled.triesGate(st.key, time.Now()) {
		return st.probeCompiled(conn)
	}
	st.Watched, st.Waits, st.Gate = true, true, st.compiled.Gate
	return nil
}

// probeCompiled is probe for a statement with a compiled probe, and no gate.
func (st *Statement) probeCompiled(conn Conn) error {
	if !st.compiled.follows {
		if isClear, err := st.isClear(conn, "before_text"); err != nil {
			return err
		} else if !isClear {
			return st.probePlans(conn)
		}
	}
	st.Watched, st.Waits, st.probesAgain = true, true, true
	return nil
}

// endNoWait takes the statement's result, and returns it. A failed transaction loses the setting by its rollback.
func (st *Statement) endNoWait(conn Conn, err error) error {
	isOn := st.saysNoWait && SQLState(err) == ""
	if st.saysNoWait = false; isOn {
		if failure := conn.Exec(st.ctx, "SET LOCAL treaty.nowait = off"); err == nil {
			return failure
		}
	}
	return err
}

// canReread reports whether the call is a single plain read in an explicit local transaction.
func (st *Statement) canReread() bool {
	return !st.Wrapped && !st.Writes && st.Lock == NoLock && st.Scans == ScansPlan && len(st.queries) == 1 &&
		st.rereads < rereadsMax && !creates.MatchString(st.queries[0])
}

// checkOrReread is after_read(). In place of a conflict, it may probe anew, and the hook must then drop the rows and read again.
func (st *Statement) checkOrReread(conn Conn) (again bool, _ error) {
	if repeats, err := conn.Query(st.ctx, "SELECT treaty_at.after_read_or_repeat()::text"); err != nil || repeats == "false" {
		return false, err
	}
	st.rereads++
	err := st.probePlans(conn)
	return err == nil, err
}

// probePlans shows the statement's plans to capture, which waits for the present holders.
func (st *Statement) probePlans(conn Conn) error {
	waits, err := st.showPlans(conn, true)
	if err == nil && waits == "" { // capture could not explain a text, so its own EXPLAIN must tell why
		st.plans = nil
		waits, err = st.showPlans(conn, false)
	}
	if st.probesAgain = waits == "true"; st.probesAgain {
		st.Watched, st.Waits = true, true
		// A text that never waits is not compiled, because its result would then be held in memory.
		if st.key.text != "" {
			st.direct.target.compiled.count(st.key)
		}
	}
	return err
}

// showPlans returns "true" if after_read() must follow, or else "false". Only with hides can it return "".
func (st *Statement) showPlans(conn Conn, hides bool) (string, error) {
	if st.Scans == ScansCode {
		st.plans = []any{asCode(st.queries)}
	} else if explainer, ok := conn.(Explainer); ok {
		if err := st.explain(explainer, hides); err != nil {
			return "", err
		}
	} else if _, ok := conn.(Replayer); ok && st.plans == nil {
		if err := st.explainRequest(conn, hides); err != nil {
			return "", err
		}
	}
	if st.compiled != nil {
		st.compiled.follows = false
	}
	plans, unplanned := st.plans, ""
	if plans == nil {
		plans, unplanned = []any{asCode(st.queries)}, ", treaty_at.before_read(NULL)"
	}
	// A plan has the application's values, and the server logs the text of a statement that fails.
	var calls []string
	var arguments []any
	for _, plan := range plans {
		if text, ok := plan.(*literalText); ok {
			calls, arguments = append(calls, text.call(len(arguments)+1)), append(arguments, text.arguments...)
		} else {
			arguments = append(arguments, plan)
			calls = append(calls, fmt.Sprintf("treaty_at.before_read($%d)", len(arguments)))
		}
	}
	return conn.Query(st.ctx, "SELECT CASE WHEN pg_catalog.array_position(due, NULL) IS NULL THEN (true = ANY (due))::text END"+
		" FROM (SELECT ARRAY["+strings.Join(calls, ", ")+unplanned+"] OFFSET 0) calls (due)", arguments...)
}

// asCode returns what capture takes in place of a plan, to find the routines in these texts.
func asCode(queries []string) string {
	call, _ := json.Marshal([]map[string]string{{"Call": joinDistinct(queries)}})
	return string(call)
}

// explainRequest sets the plan of a call's only query, if it can.
func (st *Statement) explainRequest(conn Conn, hides bool) error {
	if st.arguments == nil || len(st.queries) != 1 || !hasPlan(st.Text, st.queries[0]) {
		return nil
	}
	binding := st.arguments.Binding(st.ctx, 0, st.queries[0])
	if binding.Query == "" {
		return nil
	} else if hides {
		if plan, err := st.hiddenPlan(conn, binding, nil); plan != nil || err != nil {
			if plan != "" && err == nil {
				st.plans = []any{plan}
			}
			return err
		}
	}
	plan, err := conn.(Replayer).ExplainRequest(explainPrefix, binding.Query)
	if plan != "" {
		st.plans = []any{plan}
	}
	return err
}

// hasPlan reports whether EXPLAIN takes the query, whatever a backslash means.
func hasPlan(text Text, query string) bool {
	return text.Scans == ScansPlan && (!strings.Contains(query, `\`) || Describe(true, query).Scans == ScansPlan)
}

// explain sets the plans, unless the call has a statement whose plan it cannot get.
func (st *Statement) explain(conn Explainer, hides bool) error {
	if st.plans = nil; len(st.queries) > explainedMax {
		return nil
	}
	var plans []any
	var unsettled bool // an earlier statement of the batch can change what this one means
	for i, query := range st.queries {
		text := Describe(false, query)
		if text.Scans != NoScan || !text.Writes {
			if unsettled || !hasPlan(text, query) {
				return nil
			}
			plan, err := st.planOf(conn, i, hides)
			if SQLState(err) != "" {
				return err
			} else if err != nil || plan == "" {
				return nil // the driver may still encode the parameters for the statement itself
			}
			plans = append(plans, plan)
		}
		unsettled = unsettled || i+1 < len(st.queries) && mayChangeSession(text, query)
	}
	st.plans = plans
	return nil
}

// planOf returns the plan of the call's query at that index, or a *literalText, or "".
func (st *Statement) planOf(conn Explainer, index int, hides bool) (any, error) {
	if hides {
		if plan, err := st.hiddenPlan(conn, conn.Binding(st.ctx, index, st.queries[index]), conn); plan != nil || err != nil {
			return plan, err
		}
	}
	return conn.Explain(st.ctx, index, explainPrefix+st.queries[index])
}

// harmlessCalls are the keywords and common built-in functions that precede a parenthesis.
var harmlessCalls = strings.Fields(`ALL AND ANY ARRAY AS BETWEEN BY CASE CAST DISTINCT ELSE EXCEPT EXISTS FILTER FROM GROUP HAVING ILIKE IN
	INTERSECT JOIN LATERAL LIKE LIMIT MATERIALIZED NOT OFFSET ON OR OVER ROW SELECT SOME THEN UNION USING VALUES WHEN WHERE
	abs array_agg avg bool_and bool_or coalesce concat count date_trunc extract generate_series greatest json_agg json_build_object
	jsonb_agg jsonb_build_object least length lower max min nextval now nullif numeric pg_advisory_xact_lock rank round row_number
	string_agg substring sum to_char to_json to_jsonb trim unnest upper varchar`)

// mayChangeSession reports whether a read or write may change a setting or create a table.
// EXECUTE and a read's unknown function count, such as set_tenant(). A write's functions and triggers never do.
func mayChangeSession(text Text, query string) bool {
	if lower := strings.ToLower(query); strings.Contains(lower, "set_config") || strings.Contains(lower, "pg_settings") {
		return true
	}
	l, previous := lexer{rest: query}, ""
	for token := l.next(); token != ""; previous, token = token, l.next() {
		switch {
		case previous == ";", oneOf(token, "INTO") && !oneOf(previous, "INSERT", "MERGE"):
			return true
		case previous == "" && oneOf(token, "EXECUTE"):
			return true
		case token == "(" && !text.Writes && (previous == `"` || nameLength(previous, true) > 0) && !oneOf(previous, harmlessCalls...):
			return true
		}
	}
	return false
}

// startWrapped opens a wrapper and probes in it. It repeats both if a holder rolls back.
func (st *Statement) startWrapped(conn Conn) error {
	for {
		if err := st.wrap(conn); err != nil {
			return err
		}
		err := st.probe(conn)
		if err == nil {
			st.planWait()
		}
		if pgField(err, "Hint") != repeatHint {
			return err
		}
		conn.Rollback()
		st.direct.end(err, true)
		if st.Wrapped = false; !st.awaitRepeat(err) {
			return err
		}
	}
}

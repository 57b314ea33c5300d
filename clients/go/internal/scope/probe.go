package scope

import (
	"context"
	"errors"
	"io"
	"reflect"
	"strings"
)

// This file makes a statement wait for the undecided changes that fit its conditions, if its
// connection has treaty.reads. clients/README.md has the steps, under "Reads that wait".

const (
	explainPrefix = "EXPLAIN (VERBOSE, FORMAT JSON) "
	explainedMax  = 100 // statements of a batch
)

// Explainer is a Conn that has the parameters of the application's call. Without one, the call waits for whole tables.
type Explainer interface {
	// Explain runs sql with the parameters of the call's query at that index, and returns its only value.
	// It returns "" unless they are all Reusable.
	Explain(ctx context.Context, index int, sql string) (string, error)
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
func (d *Direct) learnReads(ctx context.Context, conn Conn, s *Scope) error {
	if d.probes != "" {
		return nil
	}
	probes, err := conn.Query(ctx, "SELECT CASE WHEN coalesce(pg_catalog.current_setting('treaty.reads', true), '') = '' THEN 'off'"+
		" WHEN pg_catalog.to_regprocedure('treaty_at.before_read(text)') IS NOT NULL THEN 'on' END")
	if err == nil && probes == "" {
		err = errors.New(`treaty: refused: the connection has treaty.reads, but capture's functions in its database are too old for that;` +
			` run "treaty at install --wait-reads"`)
		s.drop(err)
	} else if err == nil {
		d.probes = probes
	}
	return err
}

// probe shows the statement's plans to capture, which waits for the present holders.
func (st *Statement) probe(conn Conn) error {
	if st.direct.probes != "on" || st.Scans == NoScan {
		return nil
	}
	st.Probes = true
	// treatypgx repeats a statement below its driver, with the earlier plans.
	if explainer, ok := conn.(Explainer); ok {
		if err := st.explain(explainer); err != nil {
			return err
		}
	}
	arguments := st.plans
	if arguments == nil {
		arguments = []string{"NULL"}
	}
	const call = "treaty_at.before_read("
	waits, err := conn.Query(st.ctx, "SELECT (true = ANY (ARRAY["+call+strings.Join(arguments, "), "+call)+")]))::text")
	if state := SQLState(err); state == "3F000" || state == "42883" {
		st.direct.probes = ""
	}
	if st.probesAgain = waits == "true"; st.probesAgain {
		st.Watched, st.Waits = true, true
	}
	return err
}

// explain sets the plans, unless the call has a statement whose plan it cannot get.
func (st *Statement) explain(conn Explainer) error {
	if st.plans = nil; len(st.queries) > explainedMax {
		return nil
	}
	var plans []string
	for i, query := range st.queries {
		text := Describe(false, query)
		if text.Scans == NoScan && text.Writes {
			continue
		}
		// In a batch, DDL or a SET can change what the later statements mean.
		if text.Scans != ScansPlan || strings.Contains(query, `\`) && Describe(true, query).Scans != ScansPlan {
			return nil
		}
		plan, err := conn.Explain(st.ctx, i, explainPrefix+query)
		if SQLState(err) != "" {
			return err
		} else if err != nil || plan == "" {
			return nil // the driver may still encode the parameters for the statement itself
		}
		plans = append(plans, dollarQuote(plan))
	}
	st.plans = plans
	return nil
}

// dollarQuote returns a literal that depends on no setting and no client encoding.
func dollarQuote(text string) string {
	tag := "$plan"
	for strings.Contains(text, tag) {
		tag = randomID("$plan")
	}
	return tag + "$" + text + tag + "$"
}

// probeWrapped is probe in a wrapper, which it repeats if a holder rolls back.
func (st *Statement) probeWrapped(conn Conn) error {
	for {
		err := st.probe(conn)
		if err == nil || pgField(err, "Hint") != repeatHint {
			return err
		}
		conn.Rollback()
		st.direct.end(err, true)
		if st.Wrapped = false; !st.awaitRepeat(err) {
			return err
		}
		if err := st.wrap(conn); err != nil {
			return err
		}
	}
}

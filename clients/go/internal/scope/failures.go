package scope

import (
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"
)

// This file makes an error wait for the undecided changes that may have caused it. clients/README.md has the
// steps, under "Errors that wait".

const padding = `(?:[\s;]|--[^\n\r]*(?:[\n\r]|$)|/\*[^*]*\*/)*`

var (
	// otherCause matches the SQLSTATEs that do not depend on a row's values.
	otherCause = regexp.MustCompile(`^(?:$|0[8A]|2[5-8]|3[4BDF]|4[02]|5|XX)`)
	// failedWait matches those of a wait that has not shown the error to stand.
	failedWait = regexp.MustCompile(`^(?:$|08|25|40|55|57)`)
	// savepointName matches only a name that the server neither shortens nor folds by its locale.
	savepointName = regexp.MustCompile(`(?i)^` + padding + `(?:SAVEPOINT|(?:RELEASE|ROLLBACK(?:\s+\w+)?\s+TO)(?:\s+SAVEPOINT)?)\s+` +
		`("[ !#-~]{1,63}"|[a-z_][\w$]{0,62})` + padding + `$`)
)

// savepoints are those of a local transaction.
type savepoints struct {
	names   []string // quoted
	unknown bool
}

// note follows a call of the application.
func (s *savepoints) note(kind TextKind, queries []string, err error) {
	if kind < TextSavepoint || kind != TextEscape && SQLState(err) != "" {
		return
	}
	match := savepointName.FindStringSubmatch(strings.Join(queries, "\n;"))
	if s.unknown = s.unknown || match == nil || err != nil; s.unknown {
		return
	}
	name := match[1]
	if name[0] != '"' {
		name = `"` + strings.ToLower(name) + `"`
	}
	if kind != TextSavepoint {
		last := len(s.names) - 1
		for last >= 0 && s.names[last] != name {
			last--
		}
		if s.unknown = last < 0; s.unknown {
			return
		}
		s.names = s.names[:last]
	}
	if kind != TextRelease {
		s.names = append(s.names, name)
	}
}

// rewind takes an aborted transaction back to where it has already fallen. It is "" if that is unknown.
func (s *savepoints) rewind() string {
	if s.unknown {
		return ""
	} else if len(s.names) == 0 {
		return "ROLLBACK AND CHAIN"
	}
	return "ROLLBACK TO " + s.names[len(s.names)-1]
}

func (d *Direct) errorsWait() bool {
	return d.local.joined && d.probes == "on" && d.target.version.Load() >= rereadVersion
}

// joinDistinct returns a call's queries as one text for jsonb, which has no NUL. A line break ends each one's last comment.
func joinDistinct(queries []string) string {
	return strings.ReplaceAll(strings.Join(slices.Compact(slices.Sorted(slices.Values(queries))), "\n;"), "\x00", " ")
}

// awaitCauses takes the result of a statement, or with a nil st of the seal, and returns the application's.
// If the error stands, the local transaction is aborted as before.
func (d *Direct) awaitCauses(ctx context.Context, conn Conn, st *Statement, sent time.Time, cause error) error {
	l := &d.local
	if cause == nil || !d.errorsWait() || otherCause.MatchString(SQLState(cause)) || l.savepoints.unknown {
		return cause
	}
	refusal := l.refusal
	l.refusal = errors.New("treaty: the wait after an SQL error was interrupted, so the local transaction cannot commit")
	err := d.join(ctx, conn, l.savepoints.rewind()+"; ", l.scope)
	if err == nil {
		fields := map[string]any{ // of pgx and lib/pq
			"state":      SQLState(cause),
			"schema":     pgField(cause, "SchemaName") + pgField(cause, "Schema"),
			"table":      pgField(cause, "TableName") + pgField(cause, "Table"),
			"constraint": pgField(cause, "ConstraintName") + pgField(cause, "Constraint"),
			"detail":     pgField(cause, "Detail"),
			"context":    pgField(cause, "Where"),
			"age_ms":     time.Since(sent).Seconds() * 1000,
		}
		if st != nil {
			fields["statement"] = joinDistinct(st.queries)
		}
		report, _ := json.Marshal(fields)
		_, err = conn.Query(ctx, "SELECT treaty_at.after_error($1)::text", string(report))
	}
	// A batch scans tables, but its probe may have left the plans of all its statements.
	if err == nil && st != nil && (st.Scans == ScansPlan || st.Scans == ScansCode || st.plans != nil) {
		err = st.probePlans(conn)
	}
	if err == nil {
		err = conn.Exec(ctx, "SELECT treaty_at.fail_again()")
	}
	if SQLState(err) != "" {
		l.refusal = refusal
	}
	if err != nil && failedWait.MatchString(SQLState(err)) {
		return err
	}
	return cause
}

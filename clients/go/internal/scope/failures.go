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
	failedWait = regexp.MustCompile(`^(?:$|08|25|3B|40|55|57)`)
	// checksConstraints matches SET CONSTRAINTS, which can fail on a row, as a query can.
	checksConstraints = regexp.MustCompile(`(?i)\bCONSTRAINTS\b`)
	// savepointName matches only a name that the server neither shortens nor folds by its locale.
	savepointName = regexp.MustCompile(`(?i)^` + padding + `(?:SAVEPOINT|(?:RELEASE|ROLLBACK(?:\s+\w+)?\s+TO)(?:\s+SAVEPOINT)?)\s+` +
		`("[ !#-~]{1,63}"|[a-z_][\w$]{0,62})` + padding + `$`)
)

// savepoints are those of a local transaction.
type savepoints struct {
	names      []string // of the innermost savepoints, as far as they are known
	hasUnknown bool     // there may be further savepoints around those names
	hasOwn     bool     // treaty_rewind lies between the unknown savepoints and the known ones
}

// nameIn returns the quoted name in a SAVEPOINT, RELEASE or ROLLBACK TO, or "" for an unusual one.
func nameIn(queries []string) string {
	match := savepointName.FindStringSubmatch(strings.Join(queries, "\n;"))
	if match == nil {
		return ""
	} else if match[1][0] == '"' {
		return match[1]
	}
	return `"` + strings.ToLower(match[1]) + `"`
}

func (s *savepoints) loseTrack() { *s = savepoints{hasUnknown: true} }

// prepare returns the command that must precede a call, so that its error can be rewound, or "".
// If that command fails, the caller must call loseTrack.
func (s *savepoints) prepare(kind TextKind, queries []string) string {
	switch {
	case len(s.names) > 0 || !s.hasUnknown:
	case kind == TextQuery && !s.hasOwn:
		s.hasOwn = true
		return "SAVEPOINT treaty_rewind"
	case kind == TextSavepoint && s.hasOwn && nameIn(queries) == "": // else a loop would nest ever deeper
		s.hasOwn = false
		return "RELEASE treaty_rewind"
	}
	return ""
}

// note follows a call of the application.
func (s *savepoints) note(kind TextKind, queries []string, err error) {
	if kind < TextSavepoint || kind != TextEscape && SQLState(err) != "" {
		return
	}
	name, index := nameIn(queries), len(s.names)
	if kind != TextSavepoint {
		for index--; index >= 0 && s.names[index] != name; {
			index--
		}
	}
	if name == "" || index < 0 || err != nil {
		s.loseTrack()
	} else if s.names = s.names[:index]; kind != TextRelease {
		s.names = append(s.names, name)
	}
}

// rewind takes an aborted transaction back to where it has already fallen. It is "" if that is unknown.
func (s *savepoints) rewind() string {
	switch {
	case len(s.names) > 0:
		return "ROLLBACK TO " + s.names[len(s.names)-1]
	case s.hasOwn:
		return "ROLLBACK TO treaty_rewind"
	case s.hasUnknown:
		return ""
	}
	return "ROLLBACK AND CHAIN"
}

// prepareRewind makes sure that the session knows the innermost savepoint during a statement. It follows the join.
func (d *Direct) prepareRewind(conn Conn, st *Statement) (err error) {
	if !d.errorsWait() {
		return nil
	}
	if command := d.local.savepoints.prepare(st.Kind, st.queries); command != "" {
		if err = conn.Exec(st.ctx, command); err != nil {
			d.local.savepoints.loseTrack()
		}
	}
	return err
}

func (d *Direct) errorsWait() bool {
	return (d.local.joined || d.local.guards) && d.probes == "on"
}

// joinDistinct returns a call's queries as one text for jsonb, which has no NUL. A line break ends each one's last comment.
func joinDistinct(queries []string) string {
	seen := map[string]bool{}
	distinct := slices.DeleteFunc(slices.Clone(queries), func(query string) (isRepeat bool) {
		isRepeat, seen[query] = seen[query], true
		return isRepeat
	})
	return strings.ReplaceAll(strings.Join(distinct, "\n;"), "\x00", " ")
}

// fieldsOf describes an error of pgx or lib/pq for after_error().
func fieldsOf(cause error, sent time.Time) map[string]any {
	return map[string]any{
		"state":      SQLState(cause),
		"schema":     pgField(cause, "SchemaName") + pgField(cause, "Schema"),
		"table":      pgField(cause, "TableName") + pgField(cause, "Table"),
		"constraint": pgField(cause, "ConstraintName") + pgField(cause, "Constraint"),
		"detail":     pgField(cause, "Detail"),
		"context":    pgField(cause, "Where"),
		"age_ms":     time.Since(sent).Seconds() * 1000,
	}
}

// afterFailedCommit is awaitCauses for a COMMIT without an xid, which leaves no local transaction.
func (st *Statement) afterFailedCommit(conn Conn, sent time.Time, cause error) error {
	if otherCause.MatchString(SQLState(cause)) {
		return cause
	}
	report, _ := json.Marshal(fieldsOf(cause, sent))
	_, err := conn.Query(st.ctx, "SELECT treaty_at.after_failed_commit($1, $2)::text", st.scope.ownXID(), string(report))
	if err != nil && failedWait.MatchString(SQLState(err)) {
		return err
	}
	return cause
}

// awaitCauses takes the result of a statement, or with a nil st of the seal, and returns the application's.
// If the error stands, the local transaction is aborted as before.
func (d *Direct) awaitCauses(ctx context.Context, conn Conn, st *Statement, sent time.Time, cause error) error {
	l := &d.local
	if cause == nil || !d.errorsWait() || otherCause.MatchString(SQLState(cause)) || l.savepoints.rewind() == "" {
		return cause
	}
	refusal := l.refusal
	l.refusal = errors.New("treaty: the wait after an SQL error was interrupted, so the local transaction cannot commit")
	err := d.join(ctx, conn, l.savepoints.rewind()+"; ", l.scope)
	if err == nil {
		fields := fieldsOf(cause, sent)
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

package scope

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// This file decides which statements without an xid are guarded: they wait for undecided rows by the steps of a
// block's statement, with enter_outside() in place of the join, and without a seal. clients/README.md has the rules.

type ownSQLKey struct{}

// OwnSQL returns the context for a statement of the barrier or of Once, which is never guarded.
func OwnSQL(ctx context.Context) context.Context { return context.WithValue(ctx, ownSQLKey{}, true) }

// writingRoutines is a result of treaty_at.writing_routines().
type writingRoutines struct {
	names   map[string]bool
	askedAt time.Time
}

// isCalledIn reports whether one of the names, perhaps quoted, precedes a parenthesis.
func (r *writingRoutines) isCalledIn(query string) bool {
	for len(r.names) > 0 {
		before, after, found := strings.Cut(query, "(")
		if !found {
			break
		}
		name, isQuoted := strings.CutSuffix(strings.TrimRight(before, " \t\r\n\f"), `"`)
		start := len(name)
		for start > 0 && (isQuoted && name[start-1] != '"' || nameLength("_"+name[start-1:start], true) == 2) {
			start--
		}
		if r.names[strings.ToLower(name[start:])] {
			return true
		}
		query = after
	}
	return false
}

// ownXID returns the global transaction that code without an xid belongs to, and does not wait for, or "".
func (s *Scope) ownXID() string {
	if CheckXID(s.BarrierGID) == nil { // a gid can be any text
		return s.BarrierGID
	}
	return s.outsideOf()
}

// entry returns the call of enter_outside() for a scope without an xid.
func (s *Scope) entry() string {
	return fmt.Sprintf("treaty_at.enter_outside('%s', %t)", s.ownXID(), s.BarrierGID != "")
}

// requireHook refuses a text that ends its own transactions, unless the extension makes it wait.
func (st *Statement) requireHook(conn Conn) error {
	d := st.direct
	if st.ctx.Value(ownSQLKey{}) != nil || d.status == Failed {
		return nil
	}
	return d.noteUninstall(conn.Exec(st.ctx, "SELECT treaty_at.require_hook()"))
}

// isGuarded reports whether a statement without an xid waits.
func (st *Statement) isGuarded(conn Conn) (bool, error) {
	d := st.direct
	switch {
	case st.Kind != TextQuery || !st.AccessesRows || st.ctx.Value(ownSQLKey{}) != nil:
		return false, nil
	case st.WritesOrLocks || st.scope.BarrierGID != "" || st.Fetches && d.local.cursorLock != NoLock:
		return true, nil
	case !st.ChangesRows || st.Scans == NoScan:
		return false, nil
	}
	routines := d.target.routines.Load()
	if routines == nil || time.Since(routines.askedAt) > probeLifetime {
		names, err := conn.Query(st.ctx, "SELECT treaty_at.writing_routines()")
		if err != nil {
			return false, d.noteUninstall(err)
		}
		routines = &writingRoutines{names: map[string]bool{}, askedAt: time.Now()}
		for name := range strings.FieldsSeq(names) {
			routines.names[name] = true
		}
		d.target.routines.Store(routines)
	}
	return slices.ContainsFunc(st.queries, routines.isCalledIn), nil
}

// chooseByKey sets ByKey for a guarded write that needs no probe if it finds its row, and can run again if not.
func (st *Statement) chooseByKey(conn Conn) error {
	d := st.direct
	if !st.guarded || !st.SingleChange || st.arguments == nil || len(st.queries) != 1 || d.local.hooked && !d.local.rejoin {
		return nil
	}
	binding := st.arguments.Binding(st.ctx, 0, st.queries[0])
	if !binding.Rereads || binding.HidesCount && !st.Returns || len(binding.Query) > compiledBytesMax ||
		slices.ContainsFunc(binding.Values, func(value any) bool { return !Reusable(value) }) {
		return nil
	}
	if err := d.learnReads(st.ctx, conn); err != nil {
		return d.noteUninstall(err)
	}
	key := probeKey{d.login, binding.Query}
	byKey, due := d.target.compiled.lookUpByKey(key, time.Now())
	if due {
		answer, err := conn.Query(st.ctx, "SELECT treaty_at.is_by_key($1)::text", binding.Query)
		if err != nil {
			return d.noteUninstall(err)
		}
		byKey = answer == "true"
		d.target.compiled.update(key, func(e *probeEntry) { e.byKey = byKey })
	}
	st.ByKey, st.Watched = byKey, byKey
	return nil
}

// startOutside prepares the application's own local transaction for a statement without an xid.
func (st *Statement) startOutside(conn Conn) error {
	d, l := st.direct, &st.direct.local
	if !st.guarded {
		if st.Kind == TextSavepoint {
			return d.prepareRewind(conn, st)
		}
		return nil
	}
	l.guards = true
	if !st.ByKey && (l.rejoin || l.entry != st.scope.entry()) {
		if err := d.join(st.ctx, conn, "", st.scope); err != nil {
			return err
		}
	}
	if err := d.prepareRewind(conn, st); err != nil || st.ByKey {
		return err
	}
	if err := st.probe(conn); err != nil {
		return err
	}
	st.planWait()
	return nil
}

// restartOutside takes the result of a guarded statement. If that must run again in another way, it prepares
// the connection and returns true. Otherwise it returns the statement's error, or that of the preparation.
func (st *Statement) restartOutside(conn Conn, changed bool, err error) (again bool, _ error) {
	d := st.direct
	inAutocommit := st.Wrapped || d.status == Idle
	missed := st.ByKey && (err == nil && !changed || inAutocommit && !otherCause.MatchString(SQLState(err)))
	// A procedure cannot commit inside a wrapper.
	commits := st.Wrapped && !st.marks && st.Scans == ScansCode && SQLState(err) == "2D000"
	if !missed && !commits {
		return false, err
	}
	if st.Wrapped {
		conn.Rollback()
		d.end(err, true)
	}
	st.ByKey, st.Wrapped = false, false
	switch {
	case commits:
		st.guarded, st.Waits, st.Watched = false, false, false
		err = st.requireHook(conn)
	case inAutocommit:
		err = st.startWrapped(conn)
	default:
		err = st.startOutside(conn)
	}
	return err == nil, err
}

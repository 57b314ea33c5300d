package scope

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"sync/atomic"
	"time"
)

// This file keeps a scope's lock conflicts, and a request's refusals, until the same statement succeeds.
// clients/README.md has the rules, under "Swallowed conflicts".

const valueDepthMax = 16

// ErrSwallowedConflict is the result of Settle while a statement's conflict is noted.
var ErrSwallowedConflict = fmt.Errorf("a statement has met a %w", ErrConflict)

// errBusy stands for a conflict of NOWAIT wherever an error would fail the scope.
var errBusy = errors.New("a statement with NOWAIT has met a locked row")

// isNoWaitError reports whether err is capture's 55P03 for NOWAIT. That of a lock_timeout is no conflict.
func isNoWaitError(err error) bool {
	const hint = "NOWAIT does not wait for the holder."
	return pgField(err, "Hint") == hint || protocolField(err, 'H') == hint
}

// isBusy reports whether err is the conflict that a call has asked for with NOWAIT. Its code may handle that.
func isBusy(err error, queries []string) bool {
	return err != nil && (isNoWaitError(err) || IsConflict(err) && Describe(false, queries...).NoWait)
}

// noteBusy records such a conflict. It accepts a nil receiver.
func (s *Scope) noteBusy(err error) {
	if s != nil && s.XID != "" {
		s.NoteRow(rowOf(err))
		s.WasBusy.Store(true)
	}
}

// failureClock counts the conflicts and refusals of the process, because a hook learns a statement's scope only after its start.
var failureClock atomic.Uint64

// statementKey is the digest of a call's queries and values. It is zero if no later call can equal it.
type statementKey [sha256.Size]byte

// failures has the failureClock of each statement's last failure.
type failures map[statementKey]uint64

func (f *failures) note(key statementKey) {
	if *f == nil {
		*f = failures{}
	}
	(*f)[key] = failureClock.Add(1)
}

// overcome forgets the failure that precedes a successful call, and reports whether there was one.
func (f *failures) overcome(key statementKey, started uint64) bool {
	noted, ok := (*f)[key]
	if ok = ok && noted <= started && key != (statementKey{}); ok {
		delete(*f, key)
	}
	return ok
}

// Issued is a call of the application to its driver.
type Issued struct {
	queries []string
	values  any
	started uint64
}

// Issue records the start of a call.
func Issue(values any, queries ...string) Issued {
	return Issued{queries, values, failureClock.Load()}
}

// NotesConflicts reports whether NoteResult has any effect. It accepts a nil receiver.
func (s *Scope) NotesConflicts() bool {
	return s != nil && (s.XID != "" && (s.Kind == Block || s.Kind == Request) || s.BarrierGID != "")
}

// HasNotedConflict reports whether a statement has met a lock conflict, and has not succeeded since.
func (s *Scope) HasNotedConflict() bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return len(s.conflicts) > 0
}

// NoteResult takes the result that the application gets for a call. It accepts a nil receiver.
func (s *Scope) NoteResult(call Issued, err error) {
	if !s.NotesConflicts() {
		return
	} else if isBusy(err, call.queries) {
		s.noteBusy(err)
		return
	}
	s.NoteError(err)
	s.mutex.Lock()
	defer s.mutex.Unlock()
	switch {
	case err != nil && IsConflict(err):
		s.conflicts.note(call.key())
	case err != nil:
		s.claimRefusal(call)
	case len(s.conflicts)+len(s.refusals) > 0:
		key := call.key()
		conflict, refusal := s.conflicts.overcome(key, call.started), s.refusals.overcome(key, call.started)
		if (conflict || refusal) && len(s.conflicts)+len(s.refusals) == 0 && s.unclaimed == 0 {
			s.dropped, s.droppedConflict = nil, false
		}
	}
}

func (call Issued) key() (key statementKey) {
	text, digest := Describe(false, call.queries...), sha256.New()
	fmt.Fprintf(digest, "%q", call.queries)
	// The effect of these depends on more than their text and values.
	if text.Kind <= TextQuery && !text.CopiesIn && !text.Fetches && writeValue(digest, reflect.ValueOf(call.values), 0) {
		digest.Sum(key[:0])
	}
	return key
}

// writeValue writes a text that only equal values share, or returns false. It calls none of the application's methods.
func writeValue(w io.Writer, v reflect.Value, depth int) bool {
	if depth > valueDepthMax {
		return false
	} else if !v.IsValid() {
		fmt.Fprint(w, "nil;")
		return true
	}
	fmt.Fprintf(w, "%s(", v.Type())
	defer fmt.Fprint(w, ")")
	if v.CanInterface() {
		switch value := v.Interface().(type) {
		case io.Reader:
			return false
		case time.Time:
			fmt.Fprint(w, value.Format(time.RFC3339Nano))
			return true
		case []byte:
			fmt.Fprintf(w, "%t %x", value == nil, value)
			return true
		}
	}
	var parts []reflect.Value
	switch kind := v.Kind(); {
	case kind == reflect.Bool:
		fmt.Fprint(w, v.Bool())
	case kind == reflect.String:
		fmt.Fprintf(w, "%q", v.String())
	case v.CanInt():
		fmt.Fprint(w, v.Int())
	case v.CanUint():
		fmt.Fprint(w, v.Uint())
	case v.CanFloat():
		fmt.Fprint(w, v.Float())
	case kind == reflect.Pointer || kind == reflect.Interface:
		parts = append(parts, v.Elem())
	case (kind == reflect.Slice || kind == reflect.Map) && v.IsNil():
		fmt.Fprint(w, "nil")
	case kind == reflect.Slice || kind == reflect.Array:
		for i := 0; i < v.Len(); i++ {
			parts = append(parts, v.Index(i))
		}
	case kind == reflect.Struct:
		for i := 0; i < v.NumField(); i++ {
			parts = append(parts, v.Field(i))
		}
	case kind == reflect.Map && v.CanInterface() && v.Type().Key().Kind() == reflect.String: // a private map may have a lock
		names := v.MapKeys()
		slices.SortFunc(names, func(a, b reflect.Value) int { return cmp.Compare(a.String(), b.String()) })
		for _, name := range names {
			parts = append(parts, name, v.MapIndex(name))
		}
	default:
		return false
	}
	for _, part := range parts {
		if !writeValue(w, part, depth+1) {
			return false
		}
	}
	return true
}

const droppedText = "a statement met a lock conflict, a refusal or a failed registration, and was not repeated"

// isRefusal reports whether err has the code of a refused write, or of the proxy's failed registration.
func isRefusal(err error) bool {
	state := SQLState(err)
	if state == "" {
		state = protocolField(err, 'C')
	}
	return state == "0A000" || state == "25000" || state == "58000" || MySQLNumber(err) == 29999
}

// MayMeanRollback reports whether err has the code of a write after a rollback. One without an xid has it too.
func MayMeanRollback(err error) bool {
	return SQLState(err) == "25000" || protocolField(err, 'C') == "25000" || MySQLNumber(err) == 29999
}

// drop records a request's failure that Treaty has caused, and that a framework may swallow. It ignores nil.
func (s *Scope) drop(err error) {
	if err == nil || s.Kind != Request || s.XID == "" {
		return
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.dropped = fmt.Errorf("%s: %w", droppedText, err)
	s.droppedConflict = s.droppedConflict || IsConflict(err)
	if !IsConflict(err) {
		if s.lastRefusal = failureClock.Add(1); s.unclaimed == 0 {
			s.unclaimed = s.lastRefusal
		}
	}
}

// claimRefusal blames a failed call for the refusals since its start, so that its repeat overcomes them.
// The caller holds the mutex.
func (s *Scope) claimRefusal(call Issued) {
	if s.lastRefusal <= call.started {
		return
	}
	s.refusals.note(call.key())
	if s.unclaimed > call.started {
		s.unclaimed = 0
	}
}

package scope

import (
	"regexp"
	"strings"
)

// A mark is a header whose value is the call's token. gRPC has the same names in lower case.
const (
	ReadOnlyMark = "TX-Read-Only" // on a participant's request
	ThrownMark   = "TX-Thrown"    // on the response of an error handler
	RefusedMark  = "TX-Refused"   // on the response after a refused read or write
)

const readOnlyRemedy = "a participant can run again, and its barrier cannot undo another service's write;" +
	" make that service a participant too, or call it with treaty.Outside(ctx) and an idempotency key"

// Headers returns the values of a header, or of gRPC's metadata.
type Headers func(name string) []string

func (h Headers) hasMark(name, token string) bool {
	if h == nil {
		return false
	}
	values := h(name)
	return len(values) == 1 && values[0] == token
}

// NoteThrown records that the handler has panicked or failed, so that other code responds.
func (s *Scope) NoteThrown() { s.changeExecution(func(e *Execution) { e.thrown = true }) }

// Mark returns the name of the response's mark, or "". inner has the response's present headers, or is nil.
func (s *Scope) Mark(inner Headers) string {
	e := s.Execution
	if e == nil {
		return ""
	}
	conflict := s.ReportsConflict(true)
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if !e.delegated {
		inner = nil
	}
	switch {
	case e.isRefused() || inner.hasMark(RefusedMark, e.Token):
		return RefusedMark
	case conflict || inner != nil && len(inner("TX-Conflict")) > 0:
		return ""
	case e.thrown || s.declined != nil || inner.hasMark(ThrownMark, e.Token):
		return ThrownMark
	}
	return ""
}

func (e *Execution) isRefused() bool { return e.refusal != nil && !e.innerJoins }

// Refusal returns the error that must replace the handler's response, whatever its status, or nil.
func (s *Scope) Refusal() (err error) {
	s.changeExecution(func(e *Execution) {
		if e.isRefused() {
			err = e.refusal
		}
	})
	return err
}

// noteRefusal records err for Refusal if the scope is an execution that does not join, and returns it.
func (s *Scope) noteRefusal(err error) error {
	if s.XID == "" {
		s.changeExecution(func(e *Execution) { e.refusal = err })
	}
	return err
}

// CannotJoin records that the request will not join any more. It returns the refusal of the reads until then, once.
func (s *Scope) CannotJoin() error {
	var hasRead bool
	s.changeExecution(func(e *Execution) {
		hasRead = e.hasRead && !e.cannotJoin && !e.delegated
		e.cannotJoin = true
	})
	if !hasRead {
		return nil
	}
	return s.refuseUnjoinedRead()
}

// refuseRead applies the rule for statements without an xid. While the request may still join, it only notes a read.
func (s *Scope) refuseRead(queries []string) error {
	if s.Execution == nil || !s.Execution.callerHasXID || !readsTable(queries) {
		return nil
	}
	var refuses bool
	s.changeExecution(func(e *Execution) {
		e.hasRead = true
		refuses = e.cannotJoin && !e.delegated && !s.ended // afterwards no row can reach the caller
	})
	if !refuses {
		return nil
	}
	return s.refuseUnjoinedRead()
}

func (s *Scope) refuseUnjoinedRead() error {
	return s.noteRefusal(refuse("a read", s.Execution.route+" was called in a global transaction, but does not join it,"+
		" so it can return a row that is then rolled back; let the route join, as with treaty.Middleware, or use treaty.Outside(ctx) if such a row does no harm"))
}

// IsReadOnly reports whether the scope serves a participant's call.
func (s *Scope) IsReadOnly() bool { return s.XID == "" && s.Execution != nil && s.Execution.readOnly }

func (s *Scope) refuseForParticipant(work string) error {
	return s.noteRefusal(refuse(work, "a participant has called "+s.Execution.route+"; "+readOnlyRemedy))
}

// tablelessCall matches the functions with which pools and ORMs test or set up a connection.
var tablelessCall = regexp.MustCompile(`(?i)^(?:(?:pg_|current_).*|select|cast|now|version|database|set_config)$`)

// readsTable reports whether a query names a table, or calls a function that may read one.
func readsTable(queries []string) bool {
	for _, query := range queries {
		query = query[len(mysqlComments.FindString(query)):]
		if Describe(false, query).Scans == NoScan {
			continue
		}
		// MySQL's strings and comments can hide the rest of the text from the lexer.
		if strings.ContainsAny(query, `\#`) {
			return true
		}
		l, previous := lexer{rest: query}, ""
		for token := l.next(); token != ""; previous, token = token, l.next() {
			if oneOf(token, "TABLE", "EXECUTE", "COPY") || oneOf(previous, "FROM") && !oneOf(token, "DUAL") ||
				token == "(" && previous != "" && !tablelessCall.MatchString(previous) {
				return true
			}
		}
	}
	return false
}

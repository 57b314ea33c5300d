package scope

import "fmt"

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

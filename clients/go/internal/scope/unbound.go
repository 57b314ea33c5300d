package scope

import (
	"errors"
	"regexp"
)

var (
	errUnboundWrite = errors.New("treaty: refused: this code writes, but its context is neither in a global transaction nor deliberately outside; " +
		"pass the block's context on, or use treaty.Outside (for a whole process, TREATY_OUTSIDE=yes)")

	mysqlComments = regexp.MustCompile(`^(?:\s|#.*)*`)
)

// refuseWithoutXID applies the rules for statements that run in s without an xid. It goes by
// keywords, so a read costs no round trip. A strict role or proxy also stops an unbound write inside a function.
func (s *Scope) refuseWithoutXID(queries []string) error {
	if s.XID != "" {
		return nil
	}
	if (s.Kind == Unbound || s.hasBlocks()) && statesWrite(queries) && (s.Kind == Unbound || s.insideBlock()) {
		return errUnboundWrite
	}
	if (s.BehindBarrier || s.Execution != nil) && statesWrite(queries) {
		return s.RefuseLocalWork("a write")
	}
	return s.refuseRead(queries)
}

func statesWrite(queries []string) bool {
	for _, query := range queries {
		query = query[len(mysqlComments.FindString(query)):]
		// Whether a backslash escapes depends on the server, and a string must not pass for a write.
		if Describe(false, query).StatesWrite && Describe(true, query).StatesWrite {
			return true
		}
	}
	return false
}

func (s *Scope) hasBlocks() bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return len(s.blocks) > 0
}

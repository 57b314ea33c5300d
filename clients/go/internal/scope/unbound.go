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

// refuseUnboundWrite applies the compat level 0.6 to statements that run in s. It goes by keywords, so
// a read costs no round trip. A strict role or proxy also stops a write inside a function.
func (s *Scope) refuseUnboundWrite(queries []string) error {
	if s.XID != "" || s.Kind != Unbound && !s.hasBlocks() {
		return nil
	}
	if level, err := ProcessCompat(); err != nil || level < Compat06 {
		return err
	}
	for _, query := range queries {
		query = query[len(mysqlComments.FindString(query)):]
		// Whether a backslash escapes depends on the server, and a string must not pass for a write.
		if Describe(false, query).StatesWrite && Describe(true, query).StatesWrite && (s.Kind == Unbound || s.insideBlock()) {
			return errUnboundWrite
		}
	}
	return nil
}

func (s *Scope) hasBlocks() bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return len(s.blocks) > 0
}

package scope

import (
	"context"
	"errors"
	"sync/atomic"
)

// Answerer answers a request in the coordinator's place, with an HTTP status and JSON.
// The path is below /api/v1, and "{xid}" in it stands for xid.
type Answerer func(path, xid, idempotencyKey string, body []byte) (status int, answer []byte)

// StandIn is nil except in the test mode. Only treatytest sets it.
var StandIn atomic.Pointer[Answerer]

// InTestMode reports whether a test has replaced the coordinator.
func InTestMode() bool { return StandIn.Load() != nil }

// TestSession stands in for a connection's Session in the test mode. It sends nothing, and only makes a block wait
// for its own local transaction once that has written. A fixture's transaction has begun before the block.
type TestSession struct {
	block *Scope // nil unless the local transaction has begun in a block
	open  *Work
}

// Note records a statement.
func (c *TestSession) Note(ctx context.Context, query string) {
	switch verb := VerbOf(query); verb {
	case Begin:
		c.End(Commit)
		if s := Of(ctx); s.Kind == Block {
			c.block = s
		}
	case Write:
		if c.block != nil && c.open == nil {
			c.open, _ = c.block.Start(stillOpen) // it fails only if the block has ended
		}
	case Commit, Rollback:
		c.End(verb)
	}
}

// End records the end of the local transaction.
func (c *TestSession) End(verb Verb) {
	if verb == Rollback {
		c.open.Finish(errors.New("a local transaction was rolled back"))
	} else {
		c.open.Finish(nil)
	}
	*c = TestSession{}
}

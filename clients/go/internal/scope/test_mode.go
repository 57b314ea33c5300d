package scope

import (
	"context"
	"errors"
)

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

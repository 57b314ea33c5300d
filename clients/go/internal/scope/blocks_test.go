package scope

import (
	"context"
	"runtime/pprof"
	"testing"
)

// The runtime does not promise the format of a stack trace, whose header also shows pprof's labels.
func TestABlockOfAJobCoversOnlyItsGoroutineAndThatOnesChildren(t *testing.T) {
	s, ended, inside := &Scope{Kind: Explicit}, make(chan bool), make(chan bool)
	defer close(ended)
	go pprof.Do(t.Context(), pprof.Labels("job", "a\ngoroutine 1"), func(context.Context) {
		defer s.BeginBlock()()
		inside <- s.insideBlock()
		go func() { inside <- s.insideBlock() }()
		<-ended
	})
	if own, child, parent := <-inside, <-inside, s.insideBlock(); !own || !child || parent {
		t.Errorf("the block covers its goroutine: %t, the child: %t, the parent: %t", own, child, parent)
	}
}

package treaty

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"treaty.invalid/treaty/internal/scope"
)

const readAheadMax = 16 << 20

// watchedBody reads a callee's response ahead of the application. The callee
// may write until the body ends, and cuts the body if such a write fails.
type watchedBody struct {
	inner io.ReadCloser
	done  chan struct{}
	atEOF func() error // runs before the application sees the last bytes

	changed *sync.Cond // guards the fields below
	buffer  bytes.Buffer
	err     error
	closed  bool
}

// watchBody makes s wait for the end of the response, and calls atEOF if that is whole.
// The response to a read may be cut or abandoned.
func watchBody(s *scope.Scope, response *http.Response, mayWrite bool, atEOF func() error) error {
	if response.StatusCode/100 != 2 || response.Body == nil || response.Body == http.NoBody {
		return atEOF()
	}
	start := s.StartRead
	if mayWrite {
		start = s.StartStream
	}
	work, err := start("the response of a call to a service has not ended")
	if err != nil {
		return nil
	}
	b := &watchedBody{inner: response.Body, done: make(chan struct{}), atEOF: atEOF, changed: sync.NewCond(new(sync.Mutex))}
	response.Body = b
	go func() {
		defer close(b.done)
		defer work.Finish(nil)
		if err := b.readAhead(); err != io.EOF && mayWrite {
			s.Lose(fmt.Errorf("the response of a call to a service was cut: %v", err))
		}
	}()
	if s.Kind == scope.Explicit && response.ContentLength >= 0 && response.ContentLength < readAheadMax {
		<-b.done // nothing waits for this scope's work
	}
	return nil
}

func (b *watchedBody) readAhead() (err error) {
	chunk := make([]byte, 8<<10)
	for err == nil {
		var n int
		if n, err = b.inner.Read(chunk); err == io.EOF {
			if failure := b.atEOF(); failure != nil {
				err = failure
			}
		}
		b.changed.L.Lock()
		if b.err = err; !b.closed {
			b.buffer.Write(chunk[:n])
		}
		b.changed.Broadcast()
		for err == nil && !b.closed && b.buffer.Len() >= readAheadMax {
			b.changed.Wait()
		}
		b.changed.L.Unlock()
	}
	return err
}

func (b *watchedBody) Read(p []byte) (int, error) {
	b.changed.L.Lock()
	defer b.changed.L.Unlock()
	for b.buffer.Len() == 0 && b.err == nil && !b.closed {
		b.changed.Wait()
	}
	if b.closed {
		return 0, http.ErrBodyReadAfterClose
	} else if b.buffer.Len() == 0 {
		return 0, b.err
	}
	b.changed.Broadcast()
	return b.buffer.Read(p)
}

// Close waits briefly for the end, because its caller may cancel the request next.
func (b *watchedBody) Close() error {
	b.changed.L.Lock()
	b.closed = true
	b.changed.Broadcast()
	b.changed.L.Unlock()
	select {
	case <-b.done:
	case <-time.After(settleTime):
	}
	return b.inner.Close()
}

package scope

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strings"
	"sync"
)

const (
	heldKeysMax      = 31 // a receipt also has the execution's own key
	presentedKeysMax = 256
)

// ErrCalleeConflict is the result of Settle after a conflict that the scope's code has swallowed.
var ErrCalleeConflict = fmt.Errorf("a callee has met a %w", ErrConflict)

// ErrDeclined is in the result of Settle after a callee's thrown decline.
var ErrDeclined = errors.New("its handler failed, and an error handler answered without a receipt")

var unmarkedCalleeWarning sync.Once

// Call is the caller's side of a receipt, for one request to a listed service.
type Call struct {
	Token    string // "" if it asks for none
	ReadOnly bool   // it carries the ReadOnlyMark

	scope       *Scope
	coordinator Coordinator // nil for the default one
	name        string
	mayWrite    bool
}

// StartCall fails if the call must not be sent. name is for errors, and target for Targets.Has.
func StartCall(ctx context.Context, name, target string, mayWrite bool) (*Call, error) {
	s := Of(ctx)
	c := &Call{scope: s, coordinator: coordinatorOf(ctx), name: name, mayWrite: mayWrite}
	if InTestMode() {
		return c, nil
	}
	if mayWrite {
		if err := s.refuseUnboundCall(name); err != nil {
			return nil, err
		}
	}
	readOnly := s.IsReadOnly() || s.BehindBarrier
	asks := s.XID != "" || readOnly || s.Execution != nil // a route that does not join passes its ban on writes on
	if asks {
		exempt, err := s.noReceipts()
		if err != nil {
			return nil, err
		}
		asks = !exempt.Has(target)
	}
	c.ReadOnly = asks && readOnly
	var err error
	switch {
	case asks && mayWrite:
		c.Token = randomID("w")
		s.changeExecution(func(*Execution) {
			if s.ended && s.XID != "" {
				err = s.errEnded()
			}
		})
	case asks:
		c.Token = randomID("r")
	case mayWrite:
		_, err = s.StartEffect(ctx, c.coordinator)
	}
	return c, err
}

// ExemptCall is StartCall for a call that is not the application's, such as a try or a health check.
func ExemptCall(ctx context.Context) *Call { return &Call{scope: Of(ctx)} }

// Response is what a transport has read from a callee's headers or trailers.
type Response struct {
	Receipts  []string // several count as none
	Marks     Headers
	Conflict  bool // it names the scope's xid
	Row       string
	Succeeded bool // the application would take it for a success
}

// Check returns the keys to Hold once the response has ended whole, or the error that replaces the response.
func (c *Call) Check(r Response) ([]string, error) {
	s := c.scope
	conflict := r.Conflict && s.XID != ""
	if conflict {
		s.NoteRow(r.Row)
		s.Conflicted.Store(true)
		s.mutex.Lock()
		s.calleeConflict = true
		s.mutex.Unlock()
	}
	if c.Token == "" {
		return nil, nil
	}
	needsReceipt := c.mayWrite && r.Succeeded
	refused, thrown := r.Marks.hasMark(RefusedMark, c.Token), r.Marks.hasMark(ThrownMark, c.Token)
	if refused && c.ReadOnly {
		err := fmt.Errorf("treaty: %s has refused a write, because %s", c.name, readOnlyRemedy)
		log.Print(err) // the participant may ignore the error
		return nil, s.noteRefusal(err)
	} else if refused {
		err := fmt.Errorf("treaty: %s has refused a read or write, because its route does not join the transaction;"+
			" let that route join, or call it with treaty.Outside(ctx) if a rollback may miss its work."+
			" A login check's read counts too, also before a 403 or 404", c.name)
		if c.mayWrite { // a fallback would hide a refused write
			err = c.failScope(err)
		}
		return nil, s.noteRefusal(err)
	}
	if token, keys := ParseReceipt(strings.Join(r.Receipts, ", ")); token == c.Token {
		return keys, nil
	}
	if !needsReceipt {
		return nil, nil
	} else if conflict {
		return nil, fmt.Errorf("treaty: %s in %s: %w; run the transaction again", c.name, s.XID, ErrCalleeConflict)
	}
	switch {
	case thrown:
		return nil, c.decline()
	case c.ReadOnly:
		unmarkedCalleeWarning.Do(func() {
			log.Printf("treaty: %s answered a participant without a receipt, so it may have kept a write that each redelivery repeats;"+
				" upgrade that service, or call it with treaty.Outside(ctx) and an idempotency key", c.name)
		})
		return nil, nil
	}
	return nil, c.failScope(fmt.Errorf("treaty: %s", MissingReceipt(c.name)))
}

// decline returns nil once the transaction certainly cannot commit, so that the code may have the response.
func (c *Call) decline() error {
	s, err := c.scope, fmt.Errorf("treaty: %s was declined: %w", c.name, ErrDeclined)
	if s.XID == "" {
		if c.ReadOnly {
			s.NoteThrown() // a missing receipt alone would not fail the participant's call
		}
		return c.failScope(err)
	}
	if s.Kind != Block {
		if failure := c.report("failed", randomID(keyPrefix)); failure != nil && !errors.Is(failure, ErrRolledBack) {
			s.Lose(err)
			return fmt.Errorf("%w (%v)", err, failure)
		}
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.declined == nil {
		s.declined = err
	}
	return nil
}

// failScope keeps the scope from reporting success, and returns the call's error.
func (c *Call) failScope(err error) error {
	s := c.scope
	if s.XID == "" {
		s.Withhold()
		return err
	}
	if s.Lose(err); s.Kind != Block {
		// The block may be in a process that swallows this scope's failure.
		if failure := c.report("failed", randomID(keyPrefix)); failure != nil {
			err = fmt.Errorf("%w (%v)", err, failure)
		}
	}
	return err
}

// MissingReceipt returns the text for a success that proves nothing.
func MissingReceipt(call string) string {
	return call + " reported success without a receipt, so its handler may not have run to its end, or has written on a route that does not join;" +
		" look for a login check, gateway or error handler that answers in its place, or list a service that gives no receipts in TREATY_NO_RECEIPTS"
}

// Hold keeps the keys for the scope's commit or receipt, and closes those that it cannot pass on.
func (c *Call) Hold(keys []string) error {
	s, room := c.scope, 0
	if len(keys) == 0 || s.XID == "" {
		return nil
	}
	s.mutex.Lock()
	if s.Kind == Block {
		room = presentedKeysMax
	} else if s.Execution != nil && !s.Execution.streaming {
		room = heldKeysMax
	}
	var rest []string
next:
	for _, key := range keys {
		for _, held := range s.keys {
			if key == held { // Once has replayed it
				continue next
			}
		}
		if len(s.keys) < room {
			s.keys = append(s.keys, key)
		} else {
			rest = append(rest, key)
		}
	}
	s.mutex.Unlock()
	if len(rest) == 0 {
		return nil
	}
	_, err := s.StartEffect(context.Background(), c.coordinator) // its own key now stands for them
	if err == nil {
		err = c.report("committed", rest...)
	}
	if err != nil {
		err = fmt.Errorf("treaty: presenting the receipt of %s: %w", c.name, err)
		s.Lose(err)
	}
	return err
}

// report ignores the call's context, which often ends with its response.
func (c *Call) report(status string, keys ...string) error {
	coordinator, err := orDefault(c.coordinator)
	for i := 0; i < len(keys) && err == nil; i++ {
		err = coordinator.ReportKey(context.Background(), c.scope.XID, keys[i], status, "calling "+c.name)
	}
	return err
}

// Keys returns the keys that the scope holds.
func (s *Scope) Keys() []string {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return s.keys
}

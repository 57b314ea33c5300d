package scope

import (
	"errors"
	"log"
	"sync"
)

// This file refuses work that would not share the fate of the transaction around it.

var earlyAnswerWarning sync.Once

func refuse(work, reason string) error {
	return errors.New("treaty: " + work + " is refused, because " + reason)
}

// RefuseLocalWork applies the rules for a write or a block in a scope without an xid.
func (s *Scope) RefuseLocalWork(work string) error {
	if s.BehindBarrier {
		return refuse(work+" beside the barrier's transaction",
			"it would stay if that rolls back, and run again with each retry; write through the barrier's tx, or use treaty.Outside(ctx)")
	} else if s.XID != "" || s.Execution == nil {
		return nil
	} else if s.IsReadOnly() {
		return s.refuseForParticipant(work)
	}
	return s.noteRefusal(refuse(work, s.Execution.route+" was called in a global transaction, but does not join it;"+
		" let the route join, as with treaty.RequireXID, or use treaty.Outside(ctx) for work that no rollback undoes"))
}

// RefuseIndependentCall applies the rules for a call that takes effect whatever the outcome of the work around it.
func (s *Scope) RefuseIndependentCall(call string) error {
	return s.RefuseSagaCall(call, "")
}

// RefuseSagaCall is RefuseIndependentCall for a call that has a variant, onCommit, which waits for the commit.
func (s *Scope) RefuseSagaCall(call, onCommit string) error {
	var around, remedy string
	switch {
	case s.Kind == Block || s.insideBlock():
		around, remedy = "its block", "use Client.Send or treaty.AfterCommit, or else treaty.Outside(ctx)"
	case s.XID != "":
		around, remedy = "the caller's transaction", "use Client.Send to a consumer that makes the call with treaty.Outside, or else treaty.Outside(ctx) here"
	case s.BehindBarrier:
		around, remedy = "the barrier's transaction", "use treaty.Outside(ctx), with a business key or idempotency key from the call's XID and BranchID"
	default:
		return s.RefuseLocalWork(call)
	}
	if s.XID != "" {
		call += " in " + s.XID
		if onCommit != "" {
			remedy = "call " + onCommit + ", or else " + remedy
		}
	}
	return refuse(call, "it would take effect even if "+around+" rolls back, and again with each retry; "+remedy)
}

// RefuseUnlistedCall applies the rule for a call that may write, and would carry no xid.
// It also fails the scope, because a fallback would hide the refusal.
func (s *Scope) RefuseUnlistedCall(name string) error {
	if s.XID == "" {
		return nil
	}
	err := refuse("the call "+name, "it would carry no xid, and take effect without a receipt, even if "+s.XID+
		" rolls back; add its origin to Transport.Origins, or use treaty.Outside(ctx) if that is intended")
	s.Lose(err)
	return err
}

func (s *Scope) refuseUnboundCall(name string) error {
	if s.XID != "" || s.Kind != Unbound && !s.insideBlock() {
		return nil
	}
	return refuse("the call "+name, "its context is neither in a global transaction nor deliberately outside;"+
		" pass the block's context on, or use treaty.Outside (for a whole process, TREATY_OUTSIDE=yes)")
}

// NoteAnswer warns once if a handler reports success while one of its blocks is undecided.
func (s *Scope) NoteAnswer(route string) {
	if s.hasBlocks() {
		earlyAnswerWarning.Do(func() {
			log.Printf("treaty: %s answers before its transaction is decided, so its client can get a success for work that rolls back;"+
				" respond after Transaction or Retry has returned", route)
		})
	}
}

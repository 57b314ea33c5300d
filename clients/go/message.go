package treaty

import (
	"context"
	"sync/atomic"
	"time"

	"treaty.invalid/treaty/internal/scope"
)

// Delivery is the part of a message that goes to one consumer or topic.
type Delivery struct {
	// To is a URL, or "msg:NAME" for an agent's consumer. Set To or Topic.
	To string
	// Topic sends the delivery to each subscriber of the topic.
	Topic string
	// Data is the JSON body.
	Data any
	// Key puts the deliveries that share it, and a target, in order.
	Key string
	// Headers are sent with the delivery.
	Headers map[string]string
	// Delay is counted from the commit.
	Delay time.Duration
	// Schedule lists the pauses before each retry, after which the delivery is
	// a dead letter. By default it is retried with backoff until it succeeds.
	Schedule []time.Duration
	// NoReceipt declares a URL that sends no receipt, such as a partner's webhook.
	NoReceipt bool
}

func (d Delivery) object() object {
	var schedule []int64
	for _, pause := range d.Schedule {
		schedule = append(schedule, milliseconds(pause))
	}
	members := object{
		"to":               optional(d.To),
		"topic":            optional(d.Topic),
		"data":             d.Data,
		"key":              optional(d.Key),
		"headers":          d.Headers,
		"deliver_after_ms": optional(milliseconds(d.Delay)),
		"schedule_ms":      schedule,
	}
	if d.NoReceipt { // true would change the content that treatyd has stored for a key
		members["receipt"] = false
	}
	return members
}

// Message describes a message for [Client.Publish] or [Barrier.Send].
type Message struct {
	Name       string
	Deliveries []Delivery
	// BusinessKey is what operators search for. It need not be unique.
	BusinessKey string
	// Ordered makes each delivery wait for the one before it.
	Ordered bool
	// IdempotencyKey makes a second Publish with the same Name send nothing.
	// The default is a random key. Send accepts none.
	IdempotencyKey string
	// Check is the URL of the sender's [Barrier.CheckBack]. Send requires it.
	Check string
	// CheckHeaders are sent with the check-back.
	CheckHeaders map[string]string
	// Timeout is the time after which the coordinator checks back.
	// The default is the coordinator's, one minute.
	Timeout time.Duration
}

func (c *Client) messageRequest(m Message, submit bool) request {
	var deliveries []object
	for _, d := range m.Deliveries {
		deliveries = append(deliveries, d.object())
	}
	return request{op: "message", path: "messages", key: keyOrRandom(m.IdempotencyKey), body: object{
		"name":         m.Name,
		"business_key": optional(m.BusinessKey),
		"submit":       submit,
		"deliveries":   deliveries,
		"ordered":      optional(m.Ordered),
		"check":        optional(m.Check),
		"headers":      m.CheckHeaders,
		"timeout_ms":   optional(milliseconds(m.Timeout)),
		"application":  optional(c.application),
	}}
}

// Publish sends a message that is tied to no transaction, and returns its xid.
// After [ErrUnknown], publish it again with the error's Key as its IdempotencyKey.
// It needs [Outside] in a transaction and behind a barrier.
func (c *Client) Publish(ctx context.Context, m Message) (xid string, err error) {
	if err := scope.Of(ctx).RefuseIndependentCall("publishing a message"); err != nil {
		return "", err
	}
	var state State
	if err := c.do(ctx, c.messageRequest(m, true), &state); err != nil {
		return "", err
	}
	if state.Status.RolledBack() {
		return "", &Error{Kind: ErrRolledBack, Op: "message", XID: state.XID, Status: state.Status,
			Detail: "the message with this idempotency key was cancelled"}
	}
	return state.XID, nil
}

// CancelOptions are the options of [Client.CancelMessage].
type CancelOptions struct {
	Why string // for the history
	// Remaining drops the deliveries that are not due, even if others were made.
	Remaining bool
}

// CancelMessage cancels a delayed message, and returns [ErrRejected] if it is too
// late. It is safe to repeat.
// It needs [Outside] in a transaction and behind a barrier.
func (c *Client) CancelMessage(ctx context.Context, xid string, options CancelOptions) error {
	if err := scope.Of(ctx).RefuseIndependentCall("cancelling a message"); err != nil {
		return err
	}
	body := object{"why": optional(options.Why)}
	if options.Remaining {
		body["remaining"] = true
	}
	return c.do(ctx, request{op: "cancel", path: "messages/{xid}/cancel", xid: xid, body: body}, new(State))
}

// Send adds a delivery to the global transaction of ctx. The coordinator
// delivers it on commit, and drops it on rollback.
func (c *Client) Send(ctx context.Context, d Delivery) error {
	branch := d.object()
	branch["mode"] = "MSG"
	_, err := c.register(ctx, 0, branch)
	return err
}

// PreparedMessage is the message of a running [Barrier.Send].
type PreparedMessage struct {
	client *Client
	scope  scope.Scope
	keyed  atomic.Bool
}

// XID returns the message's xid.
func (m *PreparedMessage) XID() string { return m.scope.XID }

// Add adds a delivery, for example with an id that the local transaction computed.
// If it fails, the local transaction cannot commit.
func (m *PreparedMessage) Add(ctx context.Context, d Delivery) error {
	if d.Key != "" {
		m.keyed.Store(true)
	}
	err := m.client.Send(scope.With(ctx, &m.scope), d)
	if err != nil {
		m.scope.Failed.Store(true)
	}
	return err
}

func (m *PreparedMessage) request(op string) request {
	return request{op: op, path: "messages/{xid}/" + op, xid: m.XID(), body: object{}}
}

// Send runs work in a local transaction, and has the message delivered if, and
// only if, that transaction commits. Both are independent of any global
// transaction in ctx.
// It needs [Outside] in a transaction and behind a barrier.
//
// A nil result means committed. [ErrUnknown] means that COMMIT failed; the
// check-back then delivers or drops the message to match the database. It can also
// mean that work committed tx itself, and then the message is aborted. After
// any other error nothing is committed or delivered.
func (b *Barrier[T]) Send(ctx context.Context, c *Client, m Message, work func(ctx context.Context, tx T, m *PreparedMessage) error) error {
	if m.Check == "" || m.IdempotencyKey != "" {
		return &Error{Kind: ErrRejected, Op: "message", Detail: "a message with a local transaction needs Check, and takes no IdempotencyKey"}
	}
	if err := scope.Of(ctx).RefuseIndependentCall("sending a message with a local transaction"); err != nil {
		return err
	}
	var state State
	prepare := c.messageRequest(m, false)
	prepare.harmless = true // the check-back drops an orphan
	if err := c.do(ctx, prepare, &state); err != nil {
		return err
	}
	prepared := &PreparedMessage{client: c, scope: scope.Scope{XID: state.XID}}
	for _, d := range m.Deliveries {
		if d.Key != "" {
			prepared.keyed.Store(true)
		}
	}

	committing := false
	defer func() {
		if !committing {
			c.cleanup(prepared.request("abort"), "the check-back drops the message")
		}
	}()
	err := b.guard(ctx, state.XID, func(ctx context.Context, tx local[T]) error {
		first, err := tx.insert(ctx, senderCall(state.XID), "msg", "msg")
		if err != nil {
			return err
		}
		if !first {
			return &Error{Kind: ErrRolledBack, Op: "message", XID: state.XID, Detail: "the check-back came first; raise the message's Timeout"}
		}
		err = work(ctx, tx.tx, prepared)
		if err == nil {
			err = tx.confirmIntact(ctx, senderCall(state.XID))
		}
		if err == nil {
			err = prepared.beforeCommit(ctx)
		}
		committing = err == nil
		return err
	})
	if err != nil && committing {
		return &Error{Kind: ErrUnknown, Op: "local commit", XID: state.XID, Detail: "the check-back settles the message", Err: err}
	}
	if e, ok := err.(*Error); ok && e.Kind == ErrUnknown && e.XID == state.XID {
		// A reserve or an Add was lost, but the local transaction is rolled back.
		e.Kind = ErrRolledBack
	}
	if err == nil {
		c.cleanup(prepared.request("submit"), "the check-back delivers the message")
	}
	return err
}

// beforeCommit takes the message's place in the order of its keys, while the
// local transaction still holds its row locks.
func (m *PreparedMessage) beforeCommit(ctx context.Context) error {
	if m.scope.Failed.Load() {
		return &Error{Kind: ErrRolledBack, Op: "message", XID: m.XID(), Detail: "adding a delivery failed, and its error was ignored"}
	}
	if m.keyed.Load() {
		return m.client.do(ctx, m.request("reserve"), nil)
	}
	return ctx.Err()
}

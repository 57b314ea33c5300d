package treaty

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"treaty.invalid/treaty/internal/scope"
)

// TCC describes a TCC branch.
type TCC struct {
	// URL is the participant, which receives try, confirm and cancel.
	URL string
	// Data is the JSON body of all three calls.
	Data any
	// Headers are sent with all three calls.
	Headers map[string]string
	// Timeout limits one call. The default is 30 seconds.
	Timeout time.Duration
	// Locks are global locks to take before the try.
	Locks []Lock
	// LockWait is how long to wait for Locks before [ErrConflict].
	LockWait time.Duration
}

// Lock names a row, or anything else, for a global lock.
type Lock struct {
	Table string   `json:"table"`
	Key   []string `json:"key"`
}

// TCC registers a branch in the global transaction of ctx, calls its try, and
// decodes the JSON response into result unless that is nil. The coordinator
// later calls confirm or cancel.
//
// The error is [ErrRefused] if the participant refused, and [ErrUnknown] if the
// try failed otherwise. It is [ErrConflict] if the try met
// a lock conflict, and [Client.Retry] repeats the block; a success without a participant's
// receipt is unknown. Each rolls the global transaction back.
func (c *Client) TCC(ctx context.Context, branch TCC, result any) (err error) {
	work, err := scope.Of(ctx).Start("a try is still in flight")
	if err != nil {
		return err
	}
	defer func() { work.Finish(err) }()
	target, err := url.Parse(branch.URL)
	if err != nil || !scope.IsHTTP(target) {
		return &Error{Kind: ErrRejected, Op: "try", XID: XID(ctx), Detail: "the participant's URL is not an http or https URL"}
	}
	data, err := json.Marshal(branch.Data)
	if err != nil {
		return &Error{Kind: ErrRejected, Op: "try", XID: XID(ctx), Err: err}
	}
	id, err := c.register(ctx, branch.LockWait, object{
		"mode":         "TCC",
		"confirm":      branch.URL,
		"cancel":       branch.URL,
		"data":         json.RawMessage(data),
		"headers":      branch.Headers,
		"timeout_ms":   optional(milliseconds(branch.Timeout)),
		"lock_keys":    branch.Locks,
		"lock_wait_ms": optional(milliseconds(branch.LockWait)),
	})
	if err != nil {
		return err
	}
	xid := XID(ctx)
	response, err := c.try(ctx, branch, target, id, data)
	if err != nil {
		// The coordinator would confirm the branch if the caller ignored the error.
		c.abandon(ctx, "a try failed")
		return err
	}
	if result != nil && len(response) > 0 {
		if err := json.Unmarshal(response, result); err != nil {
			return fmt.Errorf("treaty: try of %s succeeded, but its response cannot be decoded: %w", xid, err)
		}
	}
	return nil
}

func (c *Client) try(ctx context.Context, branch TCC, target *url.URL, id string, data []byte) ([]byte, error) {
	xid := XID(ctx)
	if target.RawQuery != "" {
		target.RawQuery += "&"
	}
	target.RawQuery += url.Values{"gid": {xid}, "trans_type": {"tcc"}, "branch_id": {id}, "op": {"try"}}.Encode()
	header := http.Header{}
	for name, value := range branch.Headers {
		header.Set(name, value)
	}
	for _, name := range xidHeaders {
		header.Set(name, xid)
	}
	// The key also lets net/http repeat the try if an idle connection was closed.
	header.Set("Idempotency-Key", xid+"/"+id+"/try")
	if string(data) == "null" {
		data = nil // as the coordinator's calls without data
	} else {
		header.Set("Content-Type", "application/json")
	}
	if branch.Timeout == 0 {
		branch.Timeout = 30 * time.Second
	}
	header.Set(timeoutHeader, fmt.Sprint(milliseconds(branch.Timeout)))
	a := exchange(context.WithValue(ctx, tryKey{}, true), c.participants, http.MethodPost, target.String(), header, data, branch.Timeout)
	if a.status/100 == 2 {
		name := scope.TargetOf(target)
		if a.header.Get(receiptHeader) != participantReceipt && !c.noReceipts.Has(name) {
			detail := scope.MissingReceipt("POST "+name) + " and, for its confirm and cancel, in treatyd's no_receipt_targets"
			return nil, &Error{Kind: ErrUnknown, Op: "try", XID: xid, HTTPStatus: a.status, Detail: detail}
		}
		return a.body, nil
	}
	failure := &Error{Kind: ErrUnknown, Op: "try", XID: xid, HTTPStatus: a.status, Err: a.err}
	var members object
	if a.status == http.StatusConflict {
		var refusal Refusal
		_ = json.Unmarshal(a.body, &refusal) // a refusal needs no body
		failure.Kind, failure.Code, failure.Detail = ErrRefused, refusal.Name, refusal.Message
	} else if a.status >= 400 && json.Unmarshal(a.body, &members) == nil && members["conflict"] == true {
		failure.Kind, failure.Code, failure.Detail = ErrConflict, "lock_conflict", "run the transaction again"
		scope.Of(ctx).NoteError(failure)
		scope.Of(ctx).Conflicted.Store(true)
	}
	return nil, failure
}

// register adds a branch to the global transaction of ctx and returns its id.
func (c *Client) register(ctx context.Context, wait time.Duration, branch object) (id string, err error) {
	xid := XID(ctx)
	if xid == "" {
		return "", ErrNoTransaction
	}
	work, err := scope.Of(ctx).Start("the registration of a branch is still in flight")
	if err != nil {
		return "", err
	}
	defer func() { work.Finish(err) }()
	effect, err := scope.Of(ctx).StartEffect(ctx, hookClient{c})
	if err != nil {
		return "", err
	}
	var answer struct{ Branch string }
	err = c.do(ctx, request{op: "new branch", path: "transactions/{xid}/branches", xid: xid,
		key: keyOrRandom(""), wait: wait, body: branch}, &answer)
	if errors.Is(err, ErrUnknown) {
		// The branch may exist, and a commit would confirm a try that never ran.
		c.abandon(ctx, "the registration of a branch has an unknown outcome")
	} else if err != nil {
		effect.Undo()
	}
	return answer.Branch, err
}

const providerTimeout = time.Minute

// Provider makes a TCC participant's calls to an outside service, such as a card
// provider. Each runs after the barrier's local transaction has committed, and
// again for a repeated call, so pass [Call.Key] as the idempotency key. ctx is in
// no global transaction.
type Provider struct {
	// Authorize follows the try, and its result, unless nil, is the try's response.
	// It declines with a [Refusal].
	Authorize func(ctx context.Context, call *Call) (result any, err error)
	// Capture follows the confirm.
	Capture func(ctx context.Context, call *Call) error
	// Release follows the cancel, and an Authorize that a cancel has overtaken.
	// It must succeed if the provider does not know the key.
	Release func(ctx context.Context, call *Call) error
	// Timeout ends the ctx of each call. The default is a minute.
	Timeout time.Duration
}

// context outlasts the request: a late authorization can be released only after its answer.
func (p *Provider) context(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(Outside(context.WithoutCancel(ctx)), cmp.Or(p.Timeout, providerTimeout))
}

func (p *Provider) run(ctx context.Context, hook func(context.Context, *Call) error, call *Call) error {
	ctx, cancel := p.context(ctx)
	defer cancel()
	return hook(ctx, call)
}

// callProvider follows a call that has passed the barrier with that response.
func (b *Barrier[T]) callProvider(ctx context.Context, p *Provider, call *Call, response []byte) ([]byte, error) {
	switch call.Op {
	case "try":
		return b.authorize(ctx, p, call, response)
	case "confirm":
		return response, p.run(ctx, p.Capture, call)
	case "cancel":
		return response, p.run(ctx, p.Release, call)
	}
	return response, nil
}

// authorize relies on the order of a cancel, which commits its row before it releases.
// If the second look finds no row, the cancel's release follows the authorization.
func (b *Barrier[T]) authorize(ctx context.Context, p *Provider, call *Call, response []byte) ([]byte, error) {
	var cancelled bool
	look := func(ctx context.Context, call *Call) error {
		return b.transact(ctx, func(ctx context.Context, tx local[T]) error {
			reason, err := b.db.QueryString(ctx, tx.tx, tx.sql.reasonIfAny, call.XID, call.BranchID, "cancel")
			cancelled = reason == "cancel"
			return err
		})
	}
	late := Refuse("Suspended", "the branch is already rolled back")
	if err := look(ctx, call); err != nil {
		return nil, err
	} else if cancelled {
		return nil, late
	}
	var result any
	failure := p.run(ctx, func(ctx context.Context, call *Call) (err error) {
		result, err = p.Authorize(ctx, call)
		return err
	}, call)
	err := p.run(ctx, look, call)
	if err == nil && cancelled {
		err = p.run(ctx, p.Release, call)
	}
	switch {
	case err != nil:
		// Not wrapped, because neither a refusal nor a conflict describes this try.
		return nil, fmt.Errorf("the authorization %s may be held after its cancel; check it at the provider: %v",
			call.Key(), errors.Join(err, failure))
	case cancelled:
		return nil, late
	case failure != nil || result == nil:
		return response, failure
	}
	return json.Marshal(result)
}

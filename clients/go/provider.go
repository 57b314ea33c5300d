package treaty

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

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

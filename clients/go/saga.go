package treaty

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"treaty.invalid/treaty/internal/scope"
)

// Saga describes a saga to start. Set Machine or Definition.
type Saga struct {
	// Machine names a deployed definition.
	Machine string
	// Version selects the machine's version. The default is the newest.
	Version string
	// Definition is a [Graph], or any other value that encodes as a saga's
	// definition, such as a [json.RawMessage].
	Definition any
	// BusinessKey, such as the order id, makes a second start return the first run.
	BusinessKey string
	// IdempotencyKey does the same for a saga without a business key.
	// The default is a random key.
	IdempotencyKey string
	// Input encodes as a JSON object, the saga's initial data.
	Input any
	// Headers are sent with each call of a step.
	Headers map[string]string
	// Deadline is the time after which an unfinished saga is compensated.
	Deadline time.Duration
	// Wait is how long to wait for the saga's end, at most a minute.
	Wait time.Duration
}

// Graph is a definition whose steps run in order.
// For the rest of the saga language, write the definition as JSON.
type Graph struct {
	Name  string `json:"name"`
	Steps []Step `json:"steps"`
}

// MarshalJSON makes the graph strict: a missing value is an error, not null.
func (g Graph) MarshalJSON() ([]byte, error) {
	return json.Marshal(object{"name": g.Name, "strict": true, "steps": g.Steps})
}

// Step is a step of a [Graph].
type Step struct {
	Name         string `json:"name"`
	Action       string `json:"action"`                 // a URL, or the name of an agent's service
	Compensation string `json:"compensation,omitempty"` // likewise
	Input        any    `json:"input,omitempty"`        // may hold expressions; by default the saga's data
}

// SagaState is the state of a saga. Its Status is "Begin" while it runs, then
// "Committed" if it succeeded or "Rollbacked" if it was compensated.
type SagaState struct {
	State
	Existed bool     `json:"existed"` // an earlier request or attempt started the run
	Run     *SagaRun `json:"run"`     // nil in the answer to a start while the saga runs
}

// SagaRun holds a saga's data and, if it failed, the reason.
type SagaRun struct {
	Data    json.RawMessage `json:"data"`
	Error   string          `json:"error"`
	Message string          `json:"message"`
}

// StartSaga starts a saga, independently of any global transaction in ctx.
// A nil error means that it has started; the state says whether it succeeded.
// After [ErrUnknown], start it again with the same business key or, if it has
// none, with the error's Key as its IdempotencyKey.
// It needs [Outside] in a transaction and behind a barrier.
func (c *Client) StartSaga(ctx context.Context, saga Saga) (state SagaState, err error) {
	if err := scope.Of(ctx).RefuseSagaCall("starting a saga", "Client.StartSagaOnCommit"); err != nil {
		return state, err
	}
	if saga.BusinessKey == "" {
		saga.IdempotencyKey = keyOrRandom(saga.IdempotencyKey)
	}
	err = c.do(ctx, request{op: "saga start", path: "sagas", key: saga.IdempotencyKey, wait: saga.Wait, body: object{
		"machine":      optional(saga.Machine),
		"version":      optional(saga.Version),
		"definition":   saga.Definition,
		"business_key": optional(saga.BusinessKey),
		"input":        saga.Input,
		"headers":      saga.Headers,
		"deadline_ms":  optional(milliseconds(saga.Deadline)),
		"wait_ms":      optional(milliseconds(saga.Wait)),
		"application":  optional(c.application),
	}}, &state)
	if e, ok := errors.AsType[*Error](err); ok && e.Key == "" {
		e.Key = saga.BusinessKey
	}
	return state, err
}

// StartSagaOnCommit starts a saga if and only if the global transaction of ctx commits.
// It returns [ErrRejected] if the coordinator would refuse this start now.
// Find the run by its business key. The saga must have no Wait and no IdempotencyKey.
func (c *Client) StartSagaOnCommit(ctx context.Context, saga Saga) error {
	if saga.Wait != 0 || saga.IdempotencyKey != "" {
		return errors.New("treaty: a saga that starts with the commit has no Wait and no IdempotencyKey; give it a BusinessKey")
	}
	return c.Send(ctx, Delivery{To: "sagas:start", Headers: saga.Headers, Data: object{
		"machine":      optional(saga.Machine),
		"version":      optional(saga.Version),
		"definition":   saga.Definition,
		"business_key": optional(saga.BusinessKey),
		"input":        saga.Input,
		"deadline_ms":  optional(milliseconds(saga.Deadline)),
		"application":  optional(c.application),
	}})
}

// SagaState returns the state of a saga.
func (c *Client) SagaState(ctx context.Context, xid string) (state SagaState, err error) {
	err = c.do(ctx, request{op: "status", path: "sagas/{xid}", xid: xid, harmless: true}, &state)
	return state, err
}

// WaitingStep identifies a saga's waiting step. Set XID or BusinessKey.
type WaitingStep struct {
	Name        string
	XID         string
	BusinessKey string
	// Machine is the saga's name, which tells apart the sagas of one business key.
	Machine string
}

// CompleteStep completes a waiting step, also before the saga reaches it. It is safe to repeat.
// It needs [Outside] in a transaction and behind a barrier.
func (c *Client) CompleteStep(ctx context.Context, step WaitingStep, result any) error {
	return c.answerStep(ctx, "complete", step, object{"result": result})
}

// RefuseStep refuses a waiting step with an error name and a message. It is safe to repeat.
// It needs [Outside] in a transaction and behind a barrier.
func (c *Client) RefuseStep(ctx context.Context, step WaitingStep, name, message string) error {
	return c.answerStep(ctx, "refuse", step, object{"error": optional(name), "reason": optional(message)})
}

// CompleteStepOnCommit completes a waiting step if and only if the global transaction of ctx commits.
// It returns [ErrRejected] if the saga would refuse this answer now.
func (c *Client) CompleteStepOnCommit(ctx context.Context, step WaitingStep, result any) error {
	return c.answerStepOnCommit(ctx, "complete", step, object{"result": result})
}

// RefuseStepOnCommit refuses a waiting step if and only if the global transaction of ctx commits.
// It returns [ErrRejected] if the saga would refuse this answer now.
func (c *Client) RefuseStepOnCommit(ctx context.Context, step WaitingStep, name, message string) error {
	return c.answerStepOnCommit(ctx, "refuse", step, object{"error": optional(name), "reason": optional(message)})
}

func (c *Client) answerStepOnCommit(ctx context.Context, verb string, step WaitingStep, answer object) error {
	answer["step"], answer["xid"] = step.Name, optional(step.XID)
	if step.XID == "" {
		answer["business_key"], answer["machine"] = step.BusinessKey, optional(step.Machine)
	}
	return c.Send(ctx, Delivery{To: "sagas:" + verb, Data: answer})
}

func (c *Client) answerStep(ctx context.Context, verb string, step WaitingStep, body object) error {
	if err := scope.Of(ctx).RefuseSagaCall("answering a saga's step", "Client.CompleteStepOnCommit or RefuseStepOnCommit"); err != nil {
		return err
	}
	path := "sagas/{xid}/" + verb
	if step.XID == "" {
		path = "sagas/" + verb
		body["business_key"], body["machine"] = step.BusinessKey, optional(step.Machine)
	}
	body["step"] = step.Name
	return c.do(ctx, request{op: verb, path: path, xid: step.XID, body: body}, new(State))
}

package treaty

// Sagas as code. Each call of the coordinator is one pass through the saga's
// function. A pass replays the journal, runs or undoes at most one step, and
// stops at the next one. docs/reference/saga-language.md has the calls.

import (
	"bytes"
	"context"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"regexp"
	"sync"
	"time"
	"unicode/utf8"
)

// ErrPaused tells a saga's function that this pass is over. The function should
// return it. Every later step returns it too, and does nothing.
var ErrPaused = errors.New("treaty: the saga is paused")

// SagaFunc is a saga written as code. T is the driver's transaction type, and In
// the type of the input.
type SagaFunc[T, In any] struct {
	Name string
	// Version is recorded in each new run; see [Flow.Version]. The default is 1.
	Version int
	// Run is replayed from its start at every step, so the code between steps must
	// be deterministic and free of effects. If it returns a [Refusal], the saga is
	// compensated. After any other error the coordinator retries.
	Run func(flow *Flow[T], input In) (result any, err error)
}

// At returns the [Saga.Definition], given the URL of the handler.
func (s SagaFunc[T, In]) At(url string) any { return object{"name": s.Name, "code": url} }

// Handler returns the HTTP handler that the coordinator calls. It does not
// authenticate its callers.
func (s SagaFunc[T, In]) Handler(b *Barrier[T]) http.Handler {
	if s.Version < 1 {
		s.Version = 1
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !allowMethod(w, r, http.MethodPost) {
			return
		}
		call, err := readCall(w, r)
		f := &Flow[T]{ctx: r.Context(), barrier: b, call: call}
		f.request.Version = s.Version
		if err != nil || call.Decode(&f.request) != nil || f.request.Journal == nil ||
			call.Op != "action" && (call.Op != "compensate" || f.request.Step == nil) {
			http.Error(w, "this URL serves only a saga as code", http.StatusBadRequest)
			return
		}
		s.pass(f)
		f.mu.Lock()
		defer f.mu.Unlock()
		if changed, ok := f.failure.(codeChanged); ok {
			logf(b.ErrorLog, "treaty: saga %s: %v", call.XID, changed)
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusInternalServerError)
			json.NewEncoder(w).Encode(object{"error": "CodeChanged", "message": changed.Error()})
			return
		}
		b.respond(w, call, f.response, f.failure)
	})
}

func (s SagaFunc[T, In]) pass(f *Flow[T]) {
	if f.request.Saga != s.Name || f.request.Version > s.Version {
		f.stop(codeChanged(fmt.Sprintf("the run is %q version %d, but this URL serves %q version %d",
			f.request.Saga, f.request.Version, s.Name, s.Version)))
		return
	}
	var input In
	if f.decode("the input", f.request.Input, &input) != nil {
		return
	}
	result, err := s.Run(f, input)
	var refusal *Refusal
	switch {
	case errors.As(err, &refusal):
		f.reach(sagaPlan{Kind: "fail", Name: refusalName(refusal), Message: refusal.Message})
	case err != nil:
		f.stop(err)
	default:
		f.reach(sagaPlan{Kind: "done", Result: result})
	}
}

type codeChanged string

func (c codeChanged) Error() string { return string(c) + "; deploy code that can replay this run" }

func refusalName(r *Refusal) string {
	if r.Name == "" {
		return "Refused"
	}
	return r.Name
}

// sagaPlan is what the function does next.
type sagaPlan struct {
	Kind    string `json:"kind"`
	Name    string `json:"name"`
	Version int    `json:"version"`
	MS      int64  `json:"ms"`
	Message string `json:"message,omitempty"`
	Result  any    `json:"result,omitempty"`
}

// journalEntry is a step and, if it has one, its outcome.
type journalEntry struct {
	Kind, Name     string
	Result         json.RawMessage
	Error, Message string
}

// Flow is one pass through a saga's function. Its steps run one at a time.
type Flow[T any] struct {
	ctx     context.Context
	barrier *Barrier[T]
	call    *Call
	request struct {
		Saga    string
		Version int
		Input   json.RawMessage
		Journal []journalEntry
		Step    *journalEntry
	}

	mu       sync.Mutex
	position int
	busy     bool
	result   json.RawMessage // of request.Step
	ended    bool
	returned bool // the function returned before any step ended the pass
	response []byte
	failure  error
}

// XID returns the run's xid.
func (f *Flow[T]) XID() string { return f.call.XID }

// Version returns the version of the code that began the run.
func (f *Flow[T]) Version() int { return f.request.Version }

// Sleep pauses the saga. No process has to stay alive meanwhile.
func (f *Flow[T]) Sleep(name string, d time.Duration) error { return f.pause("sleep", name, d, nil) }

// Wait decodes the result of [Client.CompleteStep] into answer, which may be nil.
// It returns a [Refusal] after [Client.RefuseStep], or one named "timeout".
func (f *Flow[T]) Wait(name string, timeout time.Duration, answer any) error {
	return f.pause("wait", name, timeout, answer)
}

func (f *Flow[T]) pause(kind, name string, d time.Duration, out any) error {
	if d < 0 {
		d = 0
	}
	entry := f.reach(sagaPlan{Kind: kind, Name: name, MS: milliseconds(d)})
	if entry == nil {
		return ErrPaused
	}
	return f.replay(entry, out)
}

// Action does a step's work in tx. key is the same in every attempt and in the
// undo: pass it to outside services as the idempotency key. A [Refusal] is final,
// and reaches the saga's function. After any other error the coordinator retries.
type Action[T, R any] func(ctx context.Context, tx T, key string) (R, error)

// Undo compensates a step. If result is nil, the action did not complete, but may
// have reached an outside service; tx is then rolled back, as the action's was.
type Undo[T, R any] func(ctx context.Context, tx T, key string, result *R) error

// Do runs a step, and returns its result as decoded from JSON. undo may be nil.
// The error is a [Refusal] or [ErrPaused].
func Do[T, R any](f *Flow[T], name string, action Action[T, R], undo Undo[T, R]) (R, error) {
	if undo == nil {
		return doStep(f, "step", name, action, nil)
	}
	return doStep(f, "undoable", name, action, undo)
}

// PointOfNoReturn runs a step after which the saga is never compensated.
func PointOfNoReturn[T, R any](f *Flow[T], name string, action Action[T, R]) (R, error) {
	return doStep(f, "pivot", name, action, nil)
}

func doStep[T, R any](f *Flow[T], kind, name string, action Action[T, R], undo Undo[T, R]) (result R, err error) {
	entry := f.reach(sagaPlan{Kind: kind, Name: name})
	if entry == nil {
		return result, ErrPaused
	}
	if entry == f.request.Step {
		// The function sees only outcomes that a replay will see too.
		if ready, err := f.barrier.hasResults(f.ctx); err != nil {
			return result, f.stop(err)
		} else if !ready {
			return result, f.stop(errors.New("a saga as code needs the barrier's result table"))
		}
		key := f.call.XID + "/" + f.call.BranchID
		if f.call.Op == "compensate" {
			return result, f.stop(f.undo(entry, func(ctx context.Context, tx T) error {
				if entry.Result == nil {
					return undo(ctx, tx, key, nil)
				}
				var stored R
				if err := f.decode(name, entry.Result, &stored); err != nil {
					return err
				}
				return undo(ctx, tx, key, &stored)
			}))
		}
		if err := f.act(entry, new(R), func(ctx context.Context, tx T) (any, error) { return action(ctx, tx, key) }); err != nil {
			return result, f.stop(err)
		}
		if entry.Error != "" {
			return result, f.stop(Refuse(entry.Error, entry.Message))
		}
		f.mu.Lock()
		f.result, f.busy = entry.Result, false
		f.mu.Unlock()
	}
	err = f.replay(entry, &result)
	return result, err
}

// stop ends the pass. The first end stands, whatever the function does afterwards.
func (f *Flow[T]) stop(failure error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.ended {
		f.ended, f.failure = true, failure
	}
	return ErrPaused
}

func (f *Flow[T]) hasEnded() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.ended
}

// reach returns the plan's entry, or nil if the pass has ended. Past the last
// entry, the plan is the response.
func (f *Flow[T]) reach(plan sagaPlan) *journalEntry {
	f.mu.Lock()
	defer f.mu.Unlock()
	var entry *journalEntry
	if f.position < len(f.request.Journal) {
		entry = &f.request.Journal[f.position]
	} else if f.position == len(f.request.Journal) {
		entry = f.request.Step
	}
	f.position++
	switch {
	case f.returned:
		logf(f.barrier.ErrorLog, "treaty: saga %s: step %q never runs, because the function has returned; start no step in a goroutine",
			f.call.XID, plan.Name)
	case f.ended:
	case f.busy:
		f.failure = errors.New("steps run one at a time: start none in a goroutine or inside an action")
	case entry == nil:
		f.returned = plan.Kind == "done"
		plan.Version = f.request.Version
		f.response, f.failure = json.Marshal(object{"result": f.result, "next": plan})
	case entry.Kind != plan.Kind || entry.Name != plan.Name:
		f.failure = codeChanged(fmt.Sprintf("step %d was %q (%s), but the code now reaches %q (%s)",
			f.position, entry.Name, entry.Kind, plan.Name, plan.Kind))
	default:
		f.busy = entry == f.request.Step
		return entry
	}
	f.ended = true
	return nil
}

func (f *Flow[T]) replay(entry *journalEntry, out any) error {
	if entry.Error != "" {
		return Refuse(entry.Error, entry.Message)
	}
	if out == nil {
		return nil
	}
	return f.decode(entry.Name, entry.Result, out)
}

func (f *Flow[T]) decode(what string, stored json.RawMessage, out any) error {
	if json.Unmarshal(stored, out) != nil {
		return f.stop(codeChanged(fmt.Sprintf("the stored value of %s does not fit the type %T", what, out)))
	}
	if roundsInteger(stored, out) {
		return f.stop(codeChanged(fmt.Sprintf("the type %T rounds a large integer in %s, which needs int64 or json.Number instead of any", out, what)))
	}
	return nil
}

var (
	longDigits  = regexp.MustCompile(`\d{16}`)
	numberToken = regexp.MustCompile(`\d[\d.eE+-]*`)
)

// roundsInteger reports whether an interface in out holds a float64 that has lost
// digits of an integer in stored.
func roundsInteger(stored []byte, out any) bool {
	if !longDigits.Match(stored) {
		return false
	}
	exact := reflect.New(reflect.TypeOf(out).Elem()).Interface()
	decoder := json.NewDecoder(bytes.NewReader(stored))
	decoder.UseNumber()
	got, err := json.Marshal(out)
	if err != nil || decoder.Decode(exact) != nil {
		return false
	}
	kept := map[string]int{} // counted, because a string may hold the same digits
	for _, number := range numberToken.FindAll(got, -1) {
		kept[string(number)]++
	}
	want, _ := json.Marshal(exact) // the same type as out
	for _, number := range numberToken.FindAll(want, -1) {
		kept[string(number)]--
		if longDigits.Match(number) && !bytes.ContainsAny(number, ".eE") && kept[string(number)] < 0 {
			return true
		}
	}
	return false
}

var errNoOutcome = errors.New("the step was compensated, or its result was purged")

func (l local[T]) loadOutcome(ctx context.Context, c *Call, entry *journalEntry) error {
	stored, err := l.loadResult(ctx, c)
	if err != nil {
		return err
	}
	if stored == nil {
		return errNoOutcome
	}
	return json.Unmarshal(stored, entry)
}

// encodeOutcome rejects a result that JSON would change without an error, because
// the undo and the later steps would act on another value. It also decodes the result
// into scratch, a pointer to the step's result type: after the commit, a result that
// cannot be replayed would block the undo.
func encodeOutcome(result, scratch any) ([]byte, error) {
	encoded, err := json.Marshal(result)
	if err != nil {
		return nil, err
	}
	if loss := findLoss(reflect.ValueOf(result), 0, false); loss != "" {
		return nil, errors.New("a step's result is stored as JSON, which " + loss)
	}
	if err := json.Unmarshal(encoded, scratch); err != nil {
		return nil, fmt.Errorf("a step's result is stored as JSON, which does not decode into its type: %w", err)
	}
	if roundsInteger(encoded, scratch) {
		return nil, errors.New("a step's result is stored as JSON, which rounds a large integer in an any; use int64 or json.Number")
	}
	return json.Marshal(object{"result": json.RawMessage(encoded)})
}

// lossDepthMax ends a cycle through embedded pointers, which json.Marshal accepts.
const lossDepthMax = 64

// findLoss describes the first invalid string, opaque struct or ambiguous field in v, or
// returns "". If v is inlined, its field names were checked with those of the outer struct.
func findLoss(v reflect.Value, depth int, inlined bool) (loss string) {
	if !v.IsValid() || v.IsZero() || depth > lossDepthMax || marshalsItself(v) {
		return ""
	}
	visit := func(part reflect.Value) {
		if loss == "" {
			loss = findLoss(part, depth+1, false)
		}
	}
	switch v.Kind() {
	case reflect.String:
		if !utf8.ValidString(v.String()) {
			return "changes a string that is not UTF-8; use []byte"
		}
	case reflect.Pointer, reflect.Interface:
		return findLoss(v.Elem(), depth+1, inlined)
	case reflect.Slice, reflect.Array:
		for i := 0; i < v.Len(); i++ {
			visit(v.Index(i))
		}
	case reflect.Map:
		for entry := v.MapRange(); entry.Next(); {
			visit(entry.Key())
			visit(entry.Value())
		}
	case reflect.Struct:
		if !inlined {
			loss = findAmbiguity(v)
		}
		for i := 0; i < v.NumField() && loss == ""; i++ {
			field := v.Type().Field(i)
			encoded := field.IsExported() || field.Anonymous && reflect.Indirect(v.Field(i)).Kind() == reflect.Struct
			if encoded && field.Tag.Get("json") != "-" {
				loss = findLoss(v.Field(i), depth+1, isInlined(field))
			}
		}
		opaque := true
		for _, field := range reflect.VisibleFields(v.Type()) {
			opaque = opaque && !field.IsExported() && field.Tag == ""
		}
		if opaque {
			return fmt.Sprintf(`drops every field of %s; export the fields, or omit the value with json:"-"`, v.Type())
		}
	}
	return loss
}

func marshalsItself(v reflect.Value) bool {
	t := v.Type()
	if v.CanAddr() && t.Kind() != reflect.Pointer {
		t = reflect.PointerTo(t)
	}
	return t.Implements(reflect.TypeOf(new(json.Marshaler)).Elem()) || t.Implements(reflect.TypeOf(new(encoding.TextMarshaler)).Elem())
}

// act fills in the step's stored outcome. The result table's primary key admits only one.
func (f *Flow[T]) act(entry *journalEntry, scratch any, action func(context.Context, T) (any, error)) error {
	load := func(ctx context.Context, tx local[T]) error { return tx.loadOutcome(ctx, f.call, entry) }
	// In a transaction of its own, because InnoDB's gap lock would deadlock two steps.
	if err := f.barrier.transact(f.ctx, load); err != errNoOutcome {
		return err
	}
	err := f.barrier.transact(f.ctx, func(ctx context.Context, tx local[T]) error {
		if verdict, err := tx.enter(ctx, f.call); err != nil {
			return err
		} else if verdict != verdictRun {
			return load(ctx, tx)
		}
		result, err := action(ctx, tx.tx)
		if err != nil {
			return err
		}
		if f.hasEnded() { // the action ignored the error of a nested step
			return ErrPaused
		}
		outcome, err := encodeOutcome(result, scratch)
		if err != nil {
			return err
		}
		return tx.confirmAndStore(ctx, f.call, func(ctx context.Context, tx local[T]) error {
			if first, err := tx.insertResult(ctx, f.call, outcome); err != nil {
				return err
			} else if !first {
				return errors.New("a concurrent attempt has refused this step")
			}
			return json.Unmarshal(outcome, entry)
		})
	})
	var refusal *Refusal
	if !errors.As(err, &refusal) {
		return err
	}
	return f.barrier.transact(f.ctx, func(ctx context.Context, tx local[T]) error {
		outcome, _ := json.Marshal(Refusal{refusalName(refusal), refusal.Message}) // two strings always encode
		if _, err := tx.insertResult(ctx, f.call, outcome); err != nil {
			return err
		}
		return load(ctx, tx)
	})
}

var errDiscard = errors.New("roll back")

func (f *Flow[T]) undo(entry *journalEntry, undo func(context.Context, T) error) error {
	if entry.Result == nil {
		action := *f.call
		action.Op = "action"
		err := f.barrier.transact(f.ctx, func(ctx context.Context, tx local[T]) error {
			// This waits for a running action, and fences a late one.
			if _, err := tx.insert(ctx, &action, "action", "compensate"); err != nil {
				return err
			}
			if reason, err := tx.reason(ctx, &action); err != nil || reason != "action" {
				return err
			}
			return tx.loadOutcome(ctx, &action, entry)
		})
		if err != nil {
			return err
		}
	}
	err := f.barrier.transact(f.ctx, func(ctx context.Context, tx local[T]) error {
		if verdict, err := tx.enter(ctx, f.call); err != nil || verdict == verdictDuplicate {
			return err
		}
		if err := undo(ctx, tx.tx); err != nil {
			return err
		}
		if entry.Result == nil {
			return errDiscard // the action's writes were rolled back, so only outside effects are undone
		}
		return tx.confirmIntact(ctx, f.call)
	})
	if err == errDiscard {
		return nil
	}
	return err
}

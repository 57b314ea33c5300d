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
	"log"
	"net/http"
	"reflect"
	"regexp"
	"runtime"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"
)

// ErrPaused tells a saga's function that this pass is over. The function should
// return it. Every later step returns it too, and does nothing. After a hundred of
// those, a step ends its goroutine instead, so that a loop cannot spin.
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
	// It is an error if a step's name repeats without a [StepOptions.Argument].
	// Strict extends that to runs whose definition treatyd 0.9.0 or older has stored.
	Strict bool
}

// At returns the [Saga.Definition], given the URL of the handler.
func (s SagaFunc[T, In]) At(url string) any { return object{"name": s.Name, "code": url} }

// Handler returns the HTTP handler that the coordinator calls. It does not
// authenticate its callers.
func (s SagaFunc[T, In]) Handler(b *Barrier[T]) http.Handler {
	var running runningCalls
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !allowMethod(w, r, http.MethodPost) {
			return
		}
		call, err := readCall(w, r)
		// A step may outlast its call: the coordinator hangs up, and asks again.
		f := &Flow[T]{ctx: context.WithoutCancel(r.Context()), barrier: b, errorLog: b.ErrorLog, call: call, began: time.Now()}
		if err != nil || call.Decode(&f.request) != nil || f.request.Journal == nil ||
			call.Op != "action" && (call.Op != "compensate" || f.request.Step == nil) {
			http.Error(w, "this URL serves only a saga as code", http.StatusBadRequest)
			return
		}
		if f.request.GiveUp == nil { // giving up overtakes an attempt that hangs
			if !running.add(call) {
				b.respond(w, call, nil, errInProgress)
				return
			}
			defer running.remove(call)
		}
		response, err := s.pass(f)
		if err != nil && call.Op == "action" && !f.attempted.Load() {
			err = notStarted{err}
		}
		b.respond(w, call, response, err)
	})
}

// Replay is for tests. It returns an error unless this code can replay a stored
// run, which is the output of `treaty saga show --json`. No action or undo runs.
func (s SagaFunc[T, In]) Replay(stored []byte) error {
	type storedRun struct {
		Machine, Status string
		CodeVersion     int `json:"code_version"`
		Data            map[string]json.RawMessage
		Journal         []journalEntry
	}
	document := struct {
		XID string
		Run storedRun
	}{XID: "the run"}
	if err := json.Unmarshal(stored, &document); err != nil {
		return fmt.Errorf("treaty: reading the stored run: %w", err)
	}
	run := document.Run
	if run.Journal == nil {
		return errors.New("treaty: the stored run has no journal, so it is no saga as code")
	}
	if run.Status == "succeeded" {
		delete(run.Data, "result")
	}
	f := &Flow[T]{call: &Call{XID: document.XID, Op: "action"}}
	f.request = passRequest{Saga: run.Machine, Version: run.CodeVersion, Journal: run.Journal}
	f.request.Input, _ = json.Marshal(run.Data) // it was decoded from JSON
	if last := len(run.Journal) - 1; last >= 0 && run.Journal[last].Result == nil && run.Journal[last].Error == "" {
		f.request.Journal, f.request.Step = run.Journal[:last], &run.Journal[last]
	}
	if _, err := s.pass(f); err != nil {
		return fmt.Errorf("treaty: saga %s cannot replay %s: %w", s.Name, document.XID, err)
	}
	return nil
}

// pass runs the function in a goroutine, which reach can end if it spins.
func (s SagaFunc[T, In]) pass(f *Flow[T]) (response []byte, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() {
			if value := recover(); value != nil {
				logf(f.errorLog, "treaty: saga %s panicked: %v\n%s", f.call.XID, value, debug.Stack())
				f.stop(f.blame("Panic", "the saga's function or one of its steps panicked with %T; see the participant's log", value))
			}
		}()
		s.runFunction(f)
	}()
	<-done
	f.stop(diagnose("Internal", "the saga's function has ended its goroutine"))
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.response, f.failure
}

func (s SagaFunc[T, In]) runFunction(f *Flow[T]) {
	if s.Version < 1 {
		s.Version = 1
	}
	if f.request.Version == 0 {
		f.request.Version = s.Version
	}
	f.strict, f.compensates = s.Strict || f.request.Strict, f.call.Op == "compensate"
	if f.request.Saga != s.Name || f.request.Version > s.Version {
		f.stop(codeChanged("the run is %q version %d, but this URL serves %q version %d",
			f.request.Saga, f.request.Version, s.Name, s.Version))
		return
	}
	var input In
	if f.decode("the input", f.request.Input, &input) != nil {
		return
	}
	result, err := s.Run(f, input)
	refusal, refused := errors.AsType[*Refusal](err)
	switch {
	case refused:
		f.reach(sagaPlan{Kind: "fail", Name: refusalName(refusal), Message: refusal.Message})
	case err != nil && (f.barrier == nil || errors.Is(err, ErrPaused)):
		f.stop(err)
	case err != nil:
		f.stop(fmt.Errorf("%w: %v", f.blame("Internal",
			"the saga's function failed with %s outside its steps; see the participant's log", errorType(err)), err))
	default:
		f.reach(sagaPlan{Kind: "done", Result: result})
	}
}

func codeChanged(format string, args ...any) error {
	return diagnose("CodeChanged", format+"; deploy code that can replay this run", args...)
}

// newAnswer returns the journal's last entry, if the function has just received it as
// the answer to a wait. The coordinator lets such an answer be corrected.
func (f *Flow[T]) newAnswer() *journalEntry {
	f.mu.Lock()
	defer f.mu.Unlock()
	journal := f.request.Journal
	if f.barrier == nil || f.request.Step != nil || len(journal) == 0 || f.position != len(journal) {
		return nil
	}
	if last := &journal[len(journal)-1]; last.Error == "" && (last.Kind == "wait" || last.Kind == "undoable_wait") {
		return last
	}
	return nil
}

// blame is diagnose for a failure of the function, which a new answer may have caused.
func (f *Flow[T]) blame(code, format string, args ...any) error {
	if answer := f.newAnswer(); answer != nil {
		return badAnswer(answer, fmt.Sprintf(format, args...))
	}
	return diagnose(code, format, args...)
}

func badAnswer(answer *journalEntry, why string) error {
	return diagnose("BadAnswer", "the code cannot read the answer to step %q, so answer it again to correct it: %s", answer.Name, why)
}

const concurrentSteps = "steps run one at a time: start none in a goroutine or inside an action, and limit one with its Timeout option"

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

	Argument    json.RawMessage `json:"argument,omitempty"`
	Harmless    bool            `json:"harmless,omitempty"`
	TimeoutMS   int64           `json:"timeout_ms,omitempty"`
	MaxAttempts int             `json:"max_attempts,omitempty"`

	invalid error // what is wrong with the step's options
}

// journalEntry is a step and, if it has one, its outcome.
type journalEntry struct {
	Kind, Name       string
	Argument, Result json.RawMessage
	Error, Message   string
}

// passRequest is the body of the coordinator's call.
type passRequest struct {
	Saga    string
	Version int
	Input   json.RawMessage
	Journal []journalEntry
	Step    *journalEntry
	Round   int
	Strict  bool
	Poll    bool
	GiveUp  *string `json:"give_up"`
}

// Flow is one pass through a saga's function. Its steps run one at a time.
type Flow[T any] struct {
	ctx         context.Context
	barrier     *Barrier[T] // nil in a Replay
	errorLog    *log.Logger
	call        *Call
	request     passRequest
	strict      bool
	compensates bool
	began       time.Time
	attempted   atomic.Bool // this call has started the action, or found that its attempt is over

	mu       sync.Mutex
	position int
	unnamed  map[[2]string]int // the steps without an argument, by kind and name
	pauses   int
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
func (f *Flow[T]) Sleep(name string, d time.Duration) error {
	return f.pause(pausePlan("sleep", name, d), nil)
}

// Wait decodes the result of [Client.CompleteStep] into answer, which may be nil.
// It returns a [Refusal] after [Client.RefuseStep], or one named "timeout".
func (f *Flow[T]) Wait(name string, timeout time.Duration, answer any) error {
	return f.pause(pausePlan("wait", name, timeout), answer)
}

// WaitWithUndo is [Flow.Wait] for an answer that has an effect, such as a payment.
// If the saga fails after a completion, undo runs with that answer.
func WaitWithUndo[T, R any](f *Flow[T], name string, timeout time.Duration, undo Undo[T, R]) (answer R, err error) {
	if undo == nil {
		err = f.Wait(name, timeout, &answer)
		return answer, err
	}
	return doStep(f, pausePlan("undoable_wait", name, timeout), nil, undo)
}

func pausePlan(kind, name string, d time.Duration) sagaPlan {
	return sagaPlan{Kind: kind, Name: name, MS: milliseconds(max(d, 0))}
}

func (f *Flow[T]) pause(plan sagaPlan, out any) error {
	entry := f.reach(plan)
	if entry == nil {
		return ErrPaused
	}
	return f.replay(entry, out)
}

// Action does a step's work in tx. key is the same in every attempt and in the
// undo: pass it to outside services as the idempotency key. A [Refusal] is final,
// and reaches the saga's function. After any other error the coordinator retries.
// Only [StepOptions.Timeout] ends ctx.
type Action[T, R any] func(ctx context.Context, tx T, key string) (R, error)

// Undo compensates a step. If result is nil, the action did not complete, but may
// have reached an outside service; tx is then rolled back, as the action's was.
type Undo[T, R any] func(ctx context.Context, tx T, key string, result *R) error

// StepOptions configures [DoWith].
type StepOptions struct {
	// Argument, if not nil, tells the steps of a loop apart. It is stored as JSON,
	// and a replay compares it.
	Argument any
	// An attempt cannot commit after Timeout. The default is no limit.
	Timeout time.Duration
	// After MaxAttempts, the step returns a [Refusal] named "attempts_exhausted",
	// and its undo still runs. The default is no limit.
	MaxAttempts int
	// Harmless marks a step that needs no undo, so it does not suspend the deadline.
	Harmless bool
	// PointOfNoReturn marks a step after which the saga is never compensated.
	PointOfNoReturn bool
}

// Do runs a step, and returns its result as decoded from JSON. undo may be nil.
// The error is a [Refusal] or [ErrPaused].
func Do[T, R any](f *Flow[T], name string, action Action[T, R], undo Undo[T, R]) (R, error) {
	return DoWith(f, name, StepOptions{}, action, undo)
}

// PointOfNoReturn runs a step after which the saga is never compensated.
func PointOfNoReturn[T, R any](f *Flow[T], name string, action Action[T, R]) (R, error) {
	return DoWith(f, name, StepOptions{PointOfNoReturn: true}, action, nil)
}

// DoWith is [Do] with options.
func DoWith[T, R any](f *Flow[T], name string, options StepOptions, action Action[T, R], undo Undo[T, R]) (R, error) {
	plan := sagaPlan{Kind: "step", Name: name, Harmless: options.Harmless,
		TimeoutMS: milliseconds(options.Timeout), MaxAttempts: options.MaxAttempts}
	if undo != nil {
		plan.Kind = "undoable"
	} else if options.PointOfNoReturn {
		plan.Kind = "pivot"
	}
	switch {
	case options.Harmless && plan.Kind != "step" || options.PointOfNoReturn && undo != nil:
		plan.invalid = diagnose("BadStep", "step %q can have only one of an undo, PointOfNoReturn and Harmless", name)
	case options.Timeout < 0 || options.MaxAttempts < 0:
		plan.invalid = diagnose("BadStep", "step %q has a negative Timeout or MaxAttempts", name)
	case options.Argument != nil:
		plan.Argument, plan.invalid = encodeLossless(fmt.Sprintf("the argument of step %q", name), options.Argument)
	}
	return doStep(f, plan, action, undo)
}

func doStep[T, R any](f *Flow[T], plan sagaPlan, action Action[T, R], undo Undo[T, R]) (result R, err error) {
	entry := f.reach(plan)
	if entry == nil {
		return result, ErrPaused
	}
	if entry == f.request.Step {
		// The function sees only outcomes that a replay will see too.
		if ready, err := f.barrier.hasResults(f.ctx); err != nil {
			return result, f.stop(err)
		} else if !ready {
			return result, f.stop(diagnose("Internal", "a saga as code needs the barrier's result table"))
		}
		key := f.call.XID + "/" + f.call.BranchID
		if f.compensates {
			return result, f.stop(f.undo(entry, func(ctx context.Context, tx T) error {
				if entry.Result == nil {
					return undo(ctx, tx, key, nil)
				}
				var stored R
				if err := f.decode(plan.Name, entry.Result, &stored); err != nil {
					return err
				}
				return undo(ctx, tx, key, &stored)
			}))
		}
		if err := f.act(plan, entry, new(R), func(ctx context.Context, tx T) (any, error) { return action(ctx, tx, key) }); err != nil {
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
	if errors.Is(failure, ErrPaused) { // from a step that overlapped an undo
		failure = diagnose("ConcurrentSteps", concurrentSteps)
	}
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

// pausesMax is how often a pass returns ErrPaused before it ends the caller's goroutine.
const pausesMax = 100

// reach returns the plan's entry, or nil if the pass has ended. Past the last
// entry, the plan is the response.
func (f *Flow[T]) reach(plan sagaPlan) *journalEntry {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.returned {
		logf(f.errorLog, "treaty: saga %s: step %q never runs, because the function has returned; start no step in a goroutine",
			f.call.XID, plan.Name)
	}
	// Steps that overlap are no reason to withhold an undo.
	if f.ended || f.busy && f.compensates {
		if f.pauses++; f.pauses > pausesMax {
			logf(f.errorLog, "treaty: saga %s: the function ignores ErrPaused at step %q; return that error", f.call.XID, plan.Name)
			runtime.Goexit()
		}
		return nil
	}
	var entry *journalEntry
	if f.position < len(f.request.Journal) {
		entry = &f.request.Journal[f.position]
	} else if f.position == len(f.request.Journal) {
		entry = f.request.Step
	}
	f.position++
	count := 0
	if plan.Argument == nil && (plan.Kind == "step" || plan.Kind == "undoable" || plan.Kind == "pivot") {
		if f.unnamed == nil {
			f.unnamed = map[[2]string]int{}
		}
		f.unnamed[[2]string{plan.Kind, plan.Name}]++
		count = f.unnamed[[2]string{plan.Kind, plan.Name}]
	}
	switch {
	case plan.invalid != nil:
		f.failure = plan.invalid
	case f.busy:
		f.failure = diagnose("ConcurrentSteps", "step %q is still running; "+concurrentSteps, f.request.Step.Name)
	case entry == nil:
		f.returned = plan.Kind == "done"
		f.response, f.failure = f.announce(plan, count)
	case entry.Kind != plan.Kind || entry.Name != plan.Name:
		f.failure = codeChanged("step %d was %q (%s), but the code now reaches %q (%s)",
			f.position, entry.Name, entry.Kind, plan.Name, plan.Kind)
	case entry.Argument != nil && !sameJSON(entry.Argument, plan.Argument):
		f.failure = codeChanged("step %d, %q, had another argument; a loop needs a fixed order, which a map lacks", f.position, plan.Name)
	case entry == f.request.Step && f.barrier == nil: // Replay has come as far as the run
	default:
		f.busy = entry == f.request.Step
		return entry
	}
	f.ended = true
	return nil
}

// announce returns the response. count says how many steps without an argument have the plan's name.
func (f *Flow[T]) announce(plan sagaPlan, count int) ([]byte, error) {
	const repeats = "step %q repeats without an argument, so a replay in another order would take one step for another; give each an argument"
	if count > 1 && f.strict {
		return nil, diagnose("RepeatedStep", repeats, plan.Name)
	}
	if count == 2 {
		logf(f.errorLog, "treaty: saga %s: "+repeats, f.call.XID, plan.Name)
	}
	plan.Version = f.request.Version
	return json.Marshal(object{"result": f.result, "next": plan})
}

func sameJSON(a, b []byte) bool {
	var values [2]any
	for i, text := range [][]byte{a, b} {
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.UseNumber()
		if decoder.Decode(&values[i]) != nil {
			return false
		}
	}
	return reflect.DeepEqual(values[0], values[1])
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
	if err := json.Unmarshal(stored, out); err != nil {
		if answer := f.newAnswer(); answer != nil {
			why := fmt.Sprintf("it does not fit the type %T", out)
			// The error's own text can quote the answer.
			if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && e.Field != "" {
				why += fmt.Sprintf(", whose %s is of type %s", e.Field, e.Type)
			}
			return f.stop(badAnswer(answer, why))
		}
		return f.stop(codeChanged("the stored value of %s does not fit the type %T", what, out))
	}
	if roundsInteger(stored, out) {
		return f.stop(codeChanged("the type %T rounds a large integer in %s, which needs int64 or json.Number instead of any", out, what))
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

var errNoOutcome = diagnose("Internal", "the step was compensated, or its result was purged")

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
	encoded, err := encodeLossless("a step's result", result)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(encoded, scratch); err != nil {
		return nil, fmt.Errorf("%w: %v", diagnose("NotJSON", "a step's result is stored as JSON, which does not decode into its type"), err)
	}
	if roundsInteger(encoded, scratch) {
		return nil, diagnose("NotJSON", "a step's result is stored as JSON, which rounds a large integer in an any; use int64 or json.Number")
	}
	return json.Marshal(object{"result": json.RawMessage(encoded)})
}

func encodeLossless(what string, value any) ([]byte, error) {
	encoded, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	if loss := findLoss(reflect.ValueOf(value), 0, false); loss != "" {
		return nil, diagnose("NotJSON", "%s is stored as JSON, which %s", what, loss)
	}
	return encoded, nil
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
	_, streams := t.MethodByName("MarshalJSONTo") // an import of encoding/json/v2 would fail with GOEXPERIMENT=nojsonv2
	return streams || t.Implements(reflect.TypeFor[json.Marshaler]()) ||
		t.Implements(reflect.TypeFor[encoding.TextMarshaler]()) || t.Implements(reflect.TypeFor[encoding.TextAppender]())
}

// outcomeCall is the key of the step's stored outcome. Each round of attempts has
// its own, so that the refusal of an earlier one stays a fence.
func (f *Flow[T]) outcomeCall() *Call {
	call := *f.call
	call.Op = "action"
	if f.request.Round > 0 {
		call.Op += "-" + strconv.Itoa(f.request.Round)
	}
	return &call
}

// A call waits for the pool for half of the step's timeout, within these bounds.
const (
	poolWaitMin = 500 * time.Millisecond
	poolWaitMax = 5 * time.Second
)

// transactSoon runs work unless the pool keeps it waiting.
func (f *Flow[T]) transactSoon(timeout time.Duration, work func(context.Context, local[T]) error) error {
	wait := poolWaitMax
	if timeout != 0 {
		wait = min(max(timeout/2, poolWaitMin), poolWaitMax)
	}
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	timer, connected := time.AfterFunc(wait, cancel), false
	defer timer.Stop()
	err := f.barrier.transact(ctx, func(ctx context.Context, tx local[T]) error {
		connected = true
		timer.Stop()
		return work(ctx, tx)
	})
	if connected || ctx.Err() == nil {
		return err
	}
	return fmt.Errorf("%w: %v", diagnose("NoConnection",
		"the barrier's pool gave no connection in time: steps that hang may hold them all, or the database is down"), err)
}

// act fills in the step's stored outcome. The result table's primary key admits only one.
func (f *Flow[T]) act(plan sagaPlan, entry *journalEntry, scratch any, action func(context.Context, T) (any, error)) error {
	timeout, outcomeCall := time.Duration(plan.TimeoutMS)*time.Millisecond, f.outcomeCall()
	load := func(ctx context.Context, tx local[T]) error { return tx.loadOutcome(ctx, outcomeCall, entry) }
	// In a transaction of its own, because InnoDB's gap lock would deadlock two steps.
	if err := f.transactSoon(timeout, load); err != errNoOutcome {
		return err
	}
	// An attempt that still runs cannot commit after a refusal is stored.
	refuse := func(name, message string) error {
		return f.barrier.transact(f.ctx, func(ctx context.Context, tx local[T]) error {
			outcome, _ := json.Marshal(Refusal{name, message}) // two strings always encode
			if _, err := tx.insertResult(ctx, outcomeCall, outcome); err != nil {
				return err
			}
			return load(ctx, tx)
		})
	}
	if f.request.GiveUp != nil {
		return refuse("attempts_exhausted", fmt.Sprintf("step %q has used up its attempts: %s", plan.Name, *f.request.GiveUp))
	}
	ctx := f.ctx
	if plan.TimeoutMS > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, f.began.Add(timeout))
		defer cancel()
	}
	err := f.barrier.guard(ctx, f.call.XID, func(ctx context.Context, tx local[T]) error {
		if verdict, err := tx.enterAlone(ctx, f.call); err != nil {
			return err
		} else if verdict != verdictRun {
			return load(ctx, tx)
		}
		if f.hasEnded() { // another goroutine has reached a step, and would at every retry
			return ErrPaused
		}
		f.attempted.Store(true)
		if f.request.Poll {
			return diagnose("Internal", "the attempt has ended without a result; see the participant's log")
		}
		result, err := action(ctx, tx.tx)
		if err != nil {
			return err
		}
		if f.hasEnded() { // the action ignored the error of a nested step
			return ErrPaused
		}
		if err := f.ctx.Err(); err != nil {
			return err
		}
		if ctx.Err() != nil { // the action has ignored it
			return diagnose("StepTimeout", "step %q has exceeded its timeout, and is rolled back", plan.Name)
		}
		outcome, err := encodeOutcome(result, scratch)
		if err != nil {
			return err
		}
		return tx.confirmAndStore(ctx, f.call, func(ctx context.Context, tx local[T]) error {
			if first, err := tx.insertResult(ctx, outcomeCall, outcome); err != nil {
				return err
			} else if !first {
				return diagnose("Internal", "this step was refused or given up while the attempt ran")
			}
			return json.Unmarshal(outcome, entry)
		})
	})
	if refusal, ok := errors.AsType[*Refusal](err); ok {
		return refuse(refusalName(refusal), refusal.Message)
	}
	return err
}

var errDiscard = errors.New("roll back")

func (f *Flow[T]) undo(entry *journalEntry, undo func(context.Context, T) error) error {
	if entry.Result == nil {
		action := *f.call
		action.Op = "action"
		err := f.barrier.transact(f.ctx, func(ctx context.Context, tx local[T]) error {
			fenceLateAction := func() error {
				_, err := tx.insert(ctx, &action, "action", "compensate")
				return err
			}
			if err := tx.claim(ctx, &action, fenceLateAction); err != nil {
				return err
			}
			if reason, err := tx.reason(ctx, &action); err != nil || reason != "action" {
				return err
			}
			return tx.loadOutcome(ctx, f.outcomeCall(), entry)
		})
		if err != nil {
			return err
		}
	}
	err := f.barrier.guard(f.ctx, f.call.XID, func(ctx context.Context, tx local[T]) error {
		if verdict, err := tx.enterAlone(ctx, f.call); err != nil || verdict == verdictDuplicate {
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

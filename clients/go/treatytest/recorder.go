// Package treatytest runs unit tests without a coordinator.
//
// This test mode undoes nothing: a block that rolls back keeps its writes. Test
// rollbacks, TCC, sagas and messages with a local transaction under `treaty dev`.
package treatytest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/internal/scope"
)

// Outcome is the decision of a block.
type Outcome string

// The outcomes of a block.
const (
	Open       Outcome = "open"
	Committed  Outcome = "committed"
	RolledBack Outcome = "rolled back"
)

var (
	statuses = map[Outcome]string{Open: "Begin", Committed: "Committed", RolledBack: "Rollbacked"}
	lastXID  atomic.Int64 // of the process, so that an earlier test's xid stays unknown
)

// Block is a block that has begun a transaction. One that only joins has no record.
type Block struct {
	Name    string
	XID     string
	Outcome Outcome
}

// Recorder stands in for the coordinator. It is safe for concurrent use.
type Recorder struct {
	mutex     sync.Mutex
	blocks    []Block
	messages  []delivery
	pending   map[string][]delivery // by xid
	published map[[2]string]string  // xids by name and idempotency key
}

// suite is the stand-in of Main, or nil.
var suite *scope.Answerer

// Main runs a package's tests in the test mode. A test that wants a recorder calls [Start].
//
//	func TestMain(m *testing.M) { treatytest.Main(m) }
func Main(m *testing.M) int {
	answerer := scope.Answerer(newRecorder().answer)
	suite = &answerer
	scope.StandIn.Store(suite)
	return m.Run()
}

func newRecorder() *Recorder {
	return &Recorder{pending: map[string][]delivery{}, published: map[[2]string]string{}}
}

// Start turns the test mode on until the test ends. A block then runs its code once,
// the hooks pass statements on unchanged, and calls need no receipts.
//
// The mode covers every client and hook of the process, so the test must not call t.Parallel.
func Start(t testing.TB) *Recorder {
	t.Helper()
	r := newRecorder()
	answerer := scope.Answerer(r.answer)
	if !scope.StandIn.CompareAndSwap(suite, &answerer) {
		t.Fatal("treaty: the test mode is already on; it covers the whole process, so start it once, and do not call t.Parallel")
	}
	t.Cleanup(func() { scope.StandIn.Store(suite) })
	return r
}

// Blocks returns the blocks in the order of their start.
func (r *Recorder) Blocks() []Block {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return append([]Block(nil), r.blocks...)
}

// Messages returns the deliveries of Publish and of committed blocks. None is delivered.
// Their Data is decoded JSON, so an object is a map[string]any, and a number a [json.Number].
func (r *Recorder) Messages() (messages []treaty.Delivery) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	for _, d := range r.messages {
		d.Delay = time.Duration(d.DelayMS) * time.Millisecond
		for _, pause := range d.ScheduleMS {
			d.Schedule = append(d.Schedule, time.Duration(pause)*time.Millisecond)
		}
		messages = append(messages, d.Delivery)
	}
	return messages
}

// delivery is a Delivery in the HTTP API.
type delivery struct {
	treaty.Delivery
	DelayMS    int64   `json:"deliver_after_ms"`
	ScheduleMS []int64 `json:"schedule_ms"`
}

func (r *Recorder) answer(path, xid, key string, payload []byte) (int, []byte) {
	var body struct {
		delivery
		Name, Mode string
		Submit     bool
		Deliveries []delivery
	}
	decoder := json.NewDecoder(bytes.NewReader(payload))
	decoder.UseNumber()
	if err := decoder.Decode(&body); err != nil && payload != nil {
		return refusal("cannot read the request: " + err.Error())
	}
	r.mutex.Lock()
	defer r.mutex.Unlock()
	verb := strings.TrimPrefix(path, "transactions/{xid}")
	switch {
	case path == "transactions":
		xid = newXID()
		r.blocks = append(r.blocks, Block{body.Name, xid, Open})
		return state(xid, Open)
	case path == "messages" && body.Submit:
		id := [2]string{body.Name, key}
		if r.published[id] == "" {
			r.published[id] = newXID()
			r.messages = append(r.messages, body.Deliveries...)
		}
		return state(r.published[id], Committed)
	case verb == "" || verb == "/commit" || verb == "/rollback" || body.Mode == "MSG":
		for i := range r.blocks {
			if r.blocks[i].XID == xid {
				return r.apply(&r.blocks[i], verb, body.delivery)
			}
		}
		return refusal("has no block with that xid; begin one in the test, and pass its xid on")
	}
	return refusal("imitates only blocks, Client.Send and Client.Publish; mock this call, or run the test under `treaty dev`")
}

func (r *Recorder) apply(b *Block, verb string, d delivery) (int, []byte) {
	switch {
	case verb == "", verb == "/commit" && b.Outcome == Committed, verb == "/rollback" && b.Outcome == RolledBack:
	case b.Outcome != Open:
		return reply(http.StatusConflict, map[string]any{"code": "wrong_state", "transaction_status": statuses[b.Outcome], "detail": "it is " + b.Outcome})
	case verb == "/commit":
		b.Outcome = Committed
		r.messages = append(r.messages, r.pending[b.XID]...)
	case verb == "/rollback":
		b.Outcome = RolledBack
	default:
		r.pending[b.XID] = append(r.pending[b.XID], d)
	}
	return state(b.XID, b.Outcome)
}

// newXID counts from the time, because a database may keep the xids of an earlier run.
func newXID() string {
	lastXID.CompareAndSwap(0, time.Now().UnixMicro())
	return fmt.Sprint("test-mode:0:", lastXID.Add(1))
}

func state(xid string, outcome Outcome) (int, []byte) {
	return reply(http.StatusOK, map[string]any{"xid": xid, "status": statuses[outcome], "finished": outcome != Open})
}

func refusal(why string) (int, []byte) {
	return reply(http.StatusUnprocessableEntity, map[string]any{"code": "test_mode", "detail": "the test mode " + why})
}

func reply(status int, members map[string]any) (int, []byte) {
	answer, _ := json.Marshal(members) // strings and booleans cannot fail
	return status, answer
}

package scope

import "sync/atomic"

// Answerer answers a request in the coordinator's place, with an HTTP status and JSON.
// The path is below /api/v1, and "{xid}" in it stands for xid.
type Answerer func(path, xid, idempotencyKey string, body []byte) (status int, answer []byte)

// StandIn is nil except in the test mode. Only treatytest sets it.
var StandIn atomic.Pointer[Answerer]

// InTestMode reports whether a test has replaced the coordinator.
func InTestMode() bool { return StandIn.Load() != nil }

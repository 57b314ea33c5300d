package treaty

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"treaty.invalid/treaty/internal/scope"
)

const resourceMax = 200 // bytes

// hookClient sends the requests of a database hook that has no proxy to send them.
type hookClient struct{ *Client }

func init() {
	var mutex sync.Mutex
	var client *Client
	scope.DefaultCoordinator = func() (_ scope.Coordinator, err error) {
		mutex.Lock()
		defer mutex.Unlock()
		if client == nil {
			client, err = New(Config{})
		}
		return hookClient{client}, err
	}
}

// Register never returns ErrUnknown: the local transaction rolls back, which leaves the branch empty.
func (c hookClient) Register(ctx context.Context, xid, body string) error {
	return c.do(ctx, request{op: "new branch", path: "transactions/{xid}/branches", xid: xid,
		key: keyOrRandom(""), harmless: true, body: json.RawMessage(body)}, nil)
}

func (c hookClient) Verdict(ctx context.Context, xid string) (verdict scope.Verdict, err error) {
	err = c.do(ctx, request{op: "verdict", path: "transactions/{xid}/victim", xid: xid, harmless: true, body: object{}}, &verdict)
	return verdict, err
}

func (hookClient) IsDecided(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Kind != ErrConflict &&
		(e.HTTPStatus == http.StatusNotFound || e.HTTPStatus == http.StatusConflict || e.HTTPStatus == http.StatusGone)
}

func (c hookClient) OpenWork(ctx context.Context, xid, key string) error {
	return c.do(ctx, workRequest(xid, key, "open"), nil)
}

func (c hookClient) ReportKey(ctx context.Context, xid, key, status, route string) error {
	service := c.application
	if service == "" && len(os.Args) > 0 {
		service = filepath.Base(os.Args[0])
	}
	resource := service + " " + route
	if len(resource) > resourceMax {
		resource = strings.ToValidUTF8(resource[:resourceMax], "")
	}
	r := workRequest(xid, key, status)
	r.op, r.body.(object)["resource"] = "report of a call", resource
	return c.do(ctx, r, nil)
}

// EndWork waits for the response, except after a commit. That response may wait for the
// coordinator's next fsync, and a global commit that overtakes the report waits for it.
// The request must still be on its way before the process can exit.
func (c hookClient) EndWork(xid, key, status string) {
	const flushTime = time.Millisecond // net/http flushes right after WroteRequest
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTime)
	waiting, proceed := context.WithTimeout(ctx, responseTimeout)
	var sent atomic.Bool
	if status == "committed" {
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteRequest: func(info httptrace.WroteRequestInfo) {
			if sent.Store(info.Err == nil); info.Err == nil {
				time.AfterFunc(flushTime, proceed)
			}
		}})
	}
	go func() {
		defer cancel()
		err := c.do(ctx, workRequest(xid, key, status), nil)
		if e, ok := errors.AsType[*Error](err); ok && e.Code != "wrong_state" && (e.HTTPStatus != 0 || !sent.Load()) {
			logf(c.errorLog, "%v; a transaction with open work cannot commit", err)
		}
	}()
	<-waiting.Done()
	proceed()
}

func workRequest(xid, key, status string) request {
	return request{op: "report of a local transaction", path: "transactions/{xid}/work", xid: xid,
		harmless: true, body: object{"key": key, "status": status}}
}

package treaty

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"treaty.invalid/treaty/internal/scope"
)

const (
	queueWait    = 20 * time.Second
	queueRowsMax = 16
	newRow       = "/new_" // in the name of a row that its holder has inserted
)

// queue is the state of one call of Retry. After a lock conflict, the next attempt waits for the row at
// the coordinator. It holds no database connection there, so the row's holder can always get one from the pool.
type queue struct {
	client   *Client
	failed   bool // a request to queue has failed
	rows     []string
	previous string
}

// noteConflict reports whether the next attempt queues for this conflict's row, and so needs no backoff.
func (q *queue) noteConflict(block *scope.Scope, err error) bool {
	if block == nil {
		return false
	}
	block.NoteError(err)
	q.previous = block.XID
	if block.Row() == "" || !block.Queues.Load() {
		return false
	}
	if q.rows = append(q.rows, block.Row()); len(q.rows) > queueRowsMax {
		q.rows = q.rows[1:]
	}
	return true
}

// queueError rolls back a transaction whose body has not run.
type queueError struct {
	timedOut bool
	text     string
}

func (e *queueError) Error() string { return e.text }

// takeTurn returns nil once the block's body may run. After a failure, the call's attempts wait in the database.
func (q *queue) takeTurn(ctx context.Context, block *scope.Scope, isLast bool) *queueError {
	for began := time.Now(); !q.failed && len(q.rows) > 0; {
		err := q.client.do(ctx, request{op: "queue", path: "transactions/{xid}/queue", xid: block.XID, wait: queueWait, harmless: true,
			body: object{"rows": q.rows, "previous": q.previous, "wait_ms": milliseconds(queueWait)}}, nil)
		if err == nil {
			break
		}
		e := new(Error)
		// After lock_conflict, the coordinator has no room for another long request.
		if errors.As(err, &e) && e.Code == "lock_timeout" || e.Code == "lock_conflict" && sleep(ctx, jitter(2*time.Second)-time.Second/2) {
			continue
		}
		if strings.Contains(string(e.Status), "Timeout") {
			row := q.rows[len(q.rows)-1]
			return &queueError{true, fmt.Sprintf("retry gave up, because %s timed out after %.1f s in the queue for the row %s; raise the transaction's timeout, unless `treaty lock blockers` shows a stuck holder",
				block.XID, time.Since(began).Seconds(), row[:strings.LastIndex(row, "@")])}
		}
		if q.failed = true; ctx.Err() == nil {
			logf(q.client.errorLog, "%v; retry waits in the database instead", err)
		}
		return &queueError{text: err.Error()}
	}
	// A reader that has met two new rows would meet another each time, so it waits in the database.
	if !q.failed && !isLast && strings.Count(strings.Join(q.rows, " "), newRow) < 2 {
		block.Queues.Store(true)
	}
	return nil
}

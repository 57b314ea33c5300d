package treaty

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"treaty.invalid/treaty/internal/scope"
)

// replayWait is how long a repeated call waits for the first call's response.
const replayWait = 30 * time.Second

const mysqlDuplicateKey = 1062

// Once applies each HTTP call once per global transaction, however often the
// caller retries it. It records the calls in the table treaty_calls through
// a database hook, so a rollback removes them.
type Once struct {
	dialect Dialect
	exec    func(ctx context.Context, query string, args ...any) (int64, error)
	read    func(ctx context.Context, query string, args ...any) (string, error)
}

// NewOnce returns a Once for a driver that has no package of its own.
// See treatysql.NewOnce and treatypgx.NewOnce.
func NewOnce[T any](db Database[T], dialect Dialect) *Once {
	memory := &memoryTable{rows: map[any][2]string{}}
	return &Once{dialect, autocommit(db, dialect, db.Exec, memory.exec), autocommit(db, dialect, db.QueryString, memory.read)}
}

// memoryTable replaces treaty_calls in the test mode, where the database may be a mock.
type memoryTable struct {
	mutex sync.Mutex
	rows  map[any][2]string // requests and responses by id
}

func (m *memoryTable) exec(query string, args []any) int64 {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	switch {
	case strings.HasPrefix(query, "INSERT") && m.rows[args[0]][0] == "":
		m.rows[args[0]] = [2]string{args[2].(string)}
	case strings.HasPrefix(query, "UPDATE"):
		m.rows[args[1]] = [2]string{m.rows[args[1]][0], args[0].(string)}
	default: // a duplicate, or nothing to create or purge
		return 0
	}
	return 1
}

func (m *memoryTable) read(_ string, args []any) string {
	if len(args) == 0 {
		return "yes" // the table exists
	}
	m.mutex.Lock()
	defer m.mutex.Unlock()
	return m.rows[args[0]][0] + m.rows[args[0]][1]
}

// autocommit gives each statement a local transaction, and the dialect's placeholders.
func autocommit[T, R any](db Database[T], dialect Dialect, run func(context.Context, T, string, ...any) (R, error), inMemory func(string, []any) R) func(context.Context, string, ...any) (R, error) {
	return func(ctx context.Context, query string, args ...any) (result R, err error) {
		if scope.InTestMode() {
			return inMemory(query, args), nil
		}
		for i := 1; i <= len(args) && dialect == PostgreSQL; i++ {
			query = strings.Replace(query, "?", fmt.Sprint("$", i), 1)
		}
		tx, err := db.Begin(ctx)
		if err != nil {
			return result, err
		}
		defer db.Rollback(ctx, tx)
		if result, err = run(ctx, tx, query, args...); err != nil {
			return result, err
		}
		return result, db.Commit(ctx, tx)
	}
}

// DDL returns the statement that creates the table, for a migration.
func (o *Once) DDL() string {
	text := "text"
	if o.dialect == MySQL {
		text = "mediumtext"
	}
	return "CREATE TABLE IF NOT EXISTS treaty_calls (id varchar(64) PRIMARY KEY, xid varchar(128) NOT NULL, " +
		"request varchar(64) NOT NULL, response " + text + ", created bigint NOT NULL)"
}

// CreateTable creates the table unless it exists.
func (o *Once) CreateTable(ctx context.Context) error {
	exists, err := o.read(Outside(ctx), o.dialect.existsSQL("treaty_calls"))
	if err != nil || exists == "yes" {
		return err
	}
	_, err = o.exec(Outside(ctx), o.DDL())
	if err != nil { // PostgreSQL's IF NOT EXISTS fails if another session creates the table at the same time
		_, err = o.exec(Outside(ctx), o.DDL())
	}
	return err
}

// Purge deletes at most 1,000 calls that are older than age, and returns how
// many. age must exceed the lifetime of any transaction, hung ones included.
// Repeat it until it returns 0, or schedule "treaty database purge":
//
//	for {
//		if n, err := once.Purge(ctx, age); n == 0 || err != nil {
//			return err
//		}
//	}
func (o *Once) Purge(ctx context.Context, age time.Duration) (deleted int64, err error) {
	if age < time.Second {
		return 0, fmt.Errorf("treaty: purging treaty_calls: the age %v is less than a second", age)
	}
	old := "created < ? ORDER BY id LIMIT 1000"
	if o.dialect != MySQL {
		old = "id IN (SELECT id FROM treaty_calls WHERE " + old + ")"
	}
	return o.exec(Outside(ctx), "DELETE FROM treaty_calls WHERE "+old, time.Now().Add(-age).Unix())
}

// Handler runs next at most once for an xid, a path and an Idempotency-Key
// header, and replays its response, whatever the status, to each repeat, with
// the first receipt. It belongs inside [RequireXID] and inside your authentication.
//
// It answers 400 without an xid or a key, 413 to a body over 1 MiB, 422 if the
// key was used for a different request, and 503 if the first call's result is
// unknown. A panic or a response over 1 MiB becomes a 500. The context of next
// is not cancelled when the caller disconnects, since a retry needs the result.
func (o *Once) Handler(next http.Handler) http.Handler { return o.HandlerWith(next, OnceOptions{}) }

// OnceOptions configures [Once.HandlerWith].
type OnceOptions struct {
	// Optional lets a request without an xid pass, for callers that use no global
	// transaction yet. Each repeat of such a request runs again.
	Optional bool
}

// HandlerWith is [Once.Handler] with options.
func (o *Once) HandlerWith(next http.Handler, options OnceOptions) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		xid, key := XID(r.Context()), r.Header.Get("Idempotency-Key")
		if options.Optional && xid == "" && r.Header.Get(xidHeaders[0]) == "" && r.Header.Get(xidHeaders[1]) == "" {
			next.ServeHTTP(w, r)
			return
		} else if xid == "" || key == "" {
			answerError(w, http.StatusBadRequest, "BadRequest", "this route needs a global transaction and an Idempotency-Key header")
			return
		}
		body, err := io.ReadAll(io.LimitReader(r.Body, holdMax+1))
		if err != nil {
			answerError(w, http.StatusBadRequest, "BadRequest", "the request's body cannot be read")
			return
		} else if len(body) > holdMax {
			answerError(w, http.StatusRequestEntityTooLarge, "TooLarge", "the request's body exceeds 1 MiB")
			return
		}
		id, request := digest(xid, r.URL.Path, key), digest(r.Method, r.URL.RawQuery, string(body))

		// In AT mode, INSERT IGNORE takes a gap lock, on which concurrent calls deadlock.
		insert := "INSERT INTO treaty_calls (id, xid, request, created) VALUES (?, ?, ?, ?)"
		if o.dialect != MySQL {
			insert += " ON CONFLICT (id) DO NOTHING"
		}
		outer := scope.Of(r.Context())
		newScope := func() *scope.Scope {
			s := &scope.Scope{XID: xid, Kind: scope.Request}
			s.Queues.Store(outer.Queues.Load())
			return s
		}
		ctx := context.WithoutCancel(r.Context())
		if outer.Execution != nil {
			// These rows open no key, or a replay whose response is lost would roll the transaction back.
			ctx = scope.With(ctx, newScope())
			outer.Delegate()
		}
		store := func(response storedResponse) error {
			text, _ := json.Marshal(response)
			_, err := o.exec(ctx, "UPDATE treaty_calls SET response = ? WHERE id = ?", string(text), id)
			return err
		}
		var response storedResponse
		recorder := newResponseRecorder()
		inserted, err := o.exec(ctx, insert, id, xid, request, time.Now().Unix())
		if err == nil && inserted == 0 || scope.MySQLNumber(err) == mysqlDuplicateKey {
			response, err = o.replay(r.Context(), id, request)
		} else if err == nil {
			s := newScope()
			if outer.Execution != nil {
				s.Execution = executionOf(r)
			}
			r = r.WithContext(scope.With(ctx, s))
			r.Body = io.NopCloser(bytes.NewReader(body))
			response = recordResponse(next, recorder, r, s)
			if s.Conflicted.Load() {
				outer.NoteRow(s.Row())
				outer.Conflicted.Store(true)
			}
			err = store(response)
		}
		if err != nil {
			outer.NoteError(err)
			logf(nil, "treaty: the call %q in %s has no result in treaty_calls: %v", key, xid, err)
			answerError(w, http.StatusServiceUnavailable, "Unknown", "the result of this call in "+xid+" is unknown; roll back, and see the service's log")
			return
		}
		for _, header := range response.Headers {
			if outer.Execution != nil && strings.EqualFold(header[0], scope.ThrownMark) {
				w.Header().Set(scope.ThrownMark, outer.Execution.Token)
			} else if token, keys := scope.ParseReceipt(header[1]); token == "" || !strings.EqualFold(header[0], receiptHeader) {
				w.Header().Add(header[0], header[1])
			} else if outer.Execution != nil {
				w.Header().Set(receiptHeader, scope.FormatReceipt(outer.Execution.Token, keys))
			}
		}
		if recorder.implicit {
			recorder.outer, recorder.store = w, store
			return
		}
		w.WriteHeader(response.Status)
		_, _ = w.Write(response.Body)
	})
}

func digest(lines ...string) string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(lines, "\n"))))
}

// replay waits for the response of the first call.
func (o *Once) replay(ctx context.Context, id, request string) (response storedResponse, err error) {
	for deadline := time.Now().Add(replayWait); ; {
		row, err := o.read(ctx, "SELECT concat(request, coalesce(response, '')) FROM treaty_calls WHERE id = ?", id)
		switch {
		case err != nil:
			return response, err
		case !strings.HasPrefix(row, request):
			return errorResponse(http.StatusUnprocessableEntity, "KeyReused", "this Idempotency-Key was used for a different request"), nil
		case row != request:
			err = json.Unmarshal([]byte(row[len(request):]), &response)
			response.Headers = append(response.Headers, [2]string{"Idempotent-Replayed", "true"})
			return response, err
		case time.Now().After(deadline) || !sleep(ctx, 100*time.Millisecond):
			return response, errors.New("the first call has not responded")
		}
	}
}

// storedResponse is the column response, which all languages share.
type storedResponse struct {
	Status  int         `json:"status"`
	Headers [][2]string `json:"headers"`
	Body    []byte      `json:"body"`
}

type responseRecorder struct {
	storedResponse
	header   http.Header
	tooLarge bool

	// After a handler that wrote nothing, Echo's error handler may still respond.
	implicit bool
	outer    http.ResponseWriter
	store    func(storedResponse) error
}

func newResponseRecorder() *responseRecorder {
	return &responseRecorder{Headers: [][2]string{}, Body: []byte{}, header: http.Header{}}
}

func errorResponse(status int, name, message string) storedResponse {
	w := newResponseRecorder()
	answerError(w, status, name, message)
	return w.storedResponse
}

func recordResponse(next http.Handler, w *responseRecorder, r *http.Request, s *scope.Scope) (response storedResponse) {
	defer func() {
		if cause := recover(); cause != nil {
			logf(nil, "treaty: panic in a call in %s: %v\n%s", s.XID, cause, debug.Stack())
			response = errorResponse(http.StatusInternalServerError, "Failed", "the call failed; roll back, and see the service's log")
			if s.ReportsConflict(true) {
				response.Headers = append(response.Headers, conflictMarks(s.XID, s.Row())...)
			}
		}
	}()
	if serveHeld(next, w, r, s, holdTime); w.tooLarge {
		return errorResponse(http.StatusInternalServerError, "TooLarge", "the response exceeds the 1 MiB that can be stored; roll back")
	}
	if w.implicit = w.Status < http.StatusOK; w.implicit {
		w.WriteHeader(http.StatusOK)
	}
	return w.storedResponse
}

func (w *responseRecorder) Header() http.Header { return w.header }

func (w *responseRecorder) WriteHeader(status int) {
	if w.outer != nil {
		if status >= 400 || w.outer.Header().Get(receiptHeader) != "" {
			w.outer.Header().Del(receiptHeader)
			failed := errorResponse(status, "Failed", "the first call failed; roll back")
			if xid := w.header.Get(conflictHeader); xid != "" {
				failed.Headers = append(failed.Headers, conflictMarks(xid, w.header.Get(rowHeader))...)
			}
			if token := w.header.Get(scope.ThrownMark); token != "" {
				failed.Headers = append(failed.Headers, [2]string{scope.ThrownMark, token})
			}
			if err := w.store(failed); err != nil {
				logf(nil, "treaty: treaty_calls keeps a success for a call that failed: %v", err)
			}
		}
		maps.Copy(w.outer.Header(), w.header)
		w.outer.WriteHeader(status)
		return
	}
	if w.Status = status; status < 200 {
		return
	}
	for name, values := range w.header {
		for _, value := range values {
			w.Headers = append(w.Headers, [2]string{name, value})
		}
	}
}

func (w *responseRecorder) Write(p []byte) (int, error) {
	if w.outer != nil {
		return w.outer.Write(p)
	}
	if w.tooLarge = w.tooLarge || len(w.Body)+len(p) > holdMax; w.tooLarge {
		return 0, io.ErrShortWrite
	}
	w.Body = append(w.Body, p...)
	return len(p), nil
}

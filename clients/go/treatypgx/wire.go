package treatypgx

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"weak"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/internal/scope"
)

const (
	headerSize = 5 // a message's type and length
	// replayMax fits into a socket's buffers, so a replay cannot deadlock with its own results.
	replayMax = 64 << 10
)

// wire sits between pgx and its socket, because a tracer cannot fail a statement that has run.
//
// It passes all bytes on, except during a watched statement. Then it holds the response back
// until the server's ReadyForQuery, and finishes the statement with queries of its own. If that
// fails, pgx gets an ErrorResponse, as it does from a deferred constraint in autocommit.
// The response to a statement that waits for undecided rows is held whatever its size.
type wire struct {
	in     *bufio.Reader
	socket io.Writer

	// pgx's goroutines for COPY and for closing a connection can outlive a call.
	watch   atomic.Pointer[watch]
	refusal atomic.Pointer[pgconn.PgError] // answers the next request, which is not sent

	ready  bytes.Buffer // messages for pgx
	rest   int          // bytes of a message that pgx reads next, straight from in
	status scope.Status // of the last ReadyForQuery that the wire has examined
	err    error        // the connection is unusable

	twins         map[string]twin // by the names of pgx's statements
	hadGateNotice bool
}

// watch is the progress of a watched statement.
type watch struct {
	statement *scope.Statement
	copies    bool // pgx writes and reads at the same time, so nothing is held or recorded
	response
	request   []byte // up to one byte more than the limit
	described string // the statement whose description the server sends first
}

// limit returns the size of the largest request that the wire repeats. The server reads a write by key
// whole before it sends any result, so that one cannot deadlock.
func (s *watch) limit() int {
	if s.statement.ByKey {
		return math.MaxInt32 - 1
	}
	return replayMax
}

// response is the server's answer to one request. A call makes several if pgx prepares or deallocates.
type response struct {
	held      []byte
	streaming bool // pgx has had a part of it
	completed bool // a statement has run
	changed   bool
	isGated   bool // the request has had the statement's gate
	unchecked bool // held has rows whose holders the statement has not waited for
	err       error
}

// wires leads from a new connection's Frontend to its wire, since pgx tells BuildFrontend nothing else.
var wires sync.Map

func withWire(build pgconn.BuildFrontendFunc) pgconn.BuildFrontendFunc {
	return func(r io.Reader, socket io.Writer) *pgproto3.Frontend {
		w := &wire{in: bufio.NewReaderSize(r, 8<<10), socket: socket, twins: map[string]twin{}}
		frontend := build(w, w)
		key := weak.Make(frontend)
		wires.Store(key, w)
		runtime.AddCleanup(frontend, func(key any) { wires.Delete(key) }, any(key))
		return frontend
	}
}

// takeWire returns nil if the application has replaced BuildFrontend.
func takeWire(pg *pgconn.PgConn) *wire {
	found, _ := wires.LoadAndDelete(weak.Make(pg.Frontend()))
	w, _ := found.(*wire)
	return w
}

// refuse answers pgx's next request with an error, on a connection that has that status.
func (w *wire) refuse(err *pgconn.PgError, status scope.Status) {
	w.status = status
	w.refusal.Store(err)
}

func (w *wire) Write(p []byte) (int, error) {
	if refusal := w.refusal.Swap(nil); refusal != nil {
		w.deliver(errorResponse(refusal))
		w.deliver(&pgproto3.ReadyForQuery{TxStatus: byte(w.status)})
		return len(p), nil
	}
	if s := w.watch.Load(); s != nil && !s.copies {
		s.request = append(s.request, p[:min(len(p), max(0, s.limit()+1-len(s.request)))]...)
		if s.statement.Gate != "" {
			w.hadGateNotice = false
			gated, err := w.withGate(s, p)
			if err == nil {
				_, err = w.socket.Write(gated)
			}
			return len(p), err
		}
	}
	return w.socket.Write(p)
}

func (w *wire) Read(p []byte) (int, error) {
	for w.ready.Len() == 0 && w.rest == 0 {
		if w.err != nil {
			return 0, w.err
		}
		if s := w.watch.Load(); s != nil {
			if err := w.examine(s); err != nil {
				w.err = err
				w.release(s) // it may end with the server's reason
			}
		} else if _, size, err := w.peek(); err != nil {
			return 0, err // after a timeout, pgx may read on
		} else if w.watch.Load() == nil { // pgx's background reader may have waited since an earlier call
			w.rest = size
		}
	}
	if w.ready.Len() > 0 {
		n, _ := w.ready.Read(p)
		if w.ready.Len() == 0 {
			w.ready = bytes.Buffer{} // an idle connection keeps no large buffer
		}
		return n, nil
	}
	n, err := w.in.Read(p[:min(len(p), w.rest)])
	w.rest -= n
	return n, err
}

// peek returns the type and the whole size of the next message.
func (w *wire) peek() (kind byte, size int, err error) {
	header, err := w.in.Peek(headerSize)
	if err != nil {
		return 0, 0, err
	}
	return header[0], max(headerSize, 1+int(binary.BigEndian.Uint32(header[1:]))), nil
}

// receive returns the next message, but passes on those that belong to no response.
func (w *wire) receive() (kind byte, message []byte, err error) {
	kind, size, err := w.peek()
	if err != nil {
		return 0, nil, err
	}
	message = make([]byte, size)
	if _, err = io.ReadFull(w.in, message); err != nil {
		return 0, nil, err
	}
	if kind == 'N' && isGateNotice(message) {
		w.hadGateNotice = true
		return 0, nil, nil
	} else if kind == 'N' || kind == 'A' || kind == 'S' { // a notice, a notification or a parameter
		w.ready.Write(message)
		return 0, nil, nil
	} else if kind == 'Z' && size > headerSize {
		w.status = scope.Status(message[headerSize])
	}
	return kind, message, nil
}

// release passes the held messages on. Of a response with unchecked rows, pgx gets only the error.
func (w *wire) release(s *watch) {
	if !s.unchecked {
		w.ready.Write(s.held)
	} else if s.err != nil {
		w.deliver(errorResponse(asPgError(s.err)))
	}
	s.held, s.streaming = nil, true
}

// examine handles one message of a watched statement.
func (w *wire) examine(s *watch) error {
	kind, size, err := w.peek()
	if err != nil {
		return err
	} else if s.described != "" {
		w.prepareTwin(s)
		return nil
	}
	if s.copies || kind == 'G' || len(s.held)+size > scope.ReadAheadMax && !s.statement.Waits { // after CopyInResponse the server waits
		w.release(s)
	}
	s.unchecked = s.unchecked || s.statement.Waits && !s.streaming && (kind == 'D' || kind == 'd')
	if s.streaming && (kind == 'D' || kind == 'd') {
		w.rest = size
		return nil
	}
	kind, message, err := w.receive()
	if err != nil {
		return err
	}
	switch kind {
	case 'C': // CommandComplete
		s.completed, s.changed = true, s.changed || commandTag(message).RowsAffected() != 0
	case 'I': // EmptyQueryResponse
		s.completed = true
	case 'E':
		s.err = decodeError(message)
	case 'Z':
		if s.completed || s.err != nil {
			w.finish(s)
			return nil
		}
		w.release(s)
		w.ready.Write(message)
		if s.response = (response{}); !s.copies {
			s.request = nil
		}
		return nil
	}
	// Finish may replace an error. Only a COPY needs it earlier, and pgx then keeps the last one.
	if s.held = append(s.held, message...); s.streaming && (s.err == nil || s.copies) {
		w.release(s)
	}
	return nil
}

// finish ends the statement, or repeats its request.
func (w *wire) finish(s *watch) {
	if !w.watch.CompareAndSwap(s, nil) {
		w.err = errors.New("treaty: the statement was abandoned")
		return
	}
	if s.statement.Gate != "" && !s.isGated && s.err == nil {
		w.err = errors.New("treaty: this release of pgx sends a request that the hook does not know")
		return
	}
	state := scope.SQLState(s.err) // Finish rewrites the cancel of a deadlock's victim
	again, err := s.statement.Finish(replayer{w, s.request}, s.changed, !s.streaming && len(s.request) <= s.limit() && isReplayable(s.request), s.err)
	if again {
		s.response = response{}
		w.watch.Store(s)
		_, w.err = w.socket.Write(s.request)
		return
	}
	if err == s.err && scope.SQLState(err) == state {
		s.unchecked = s.unchecked && err != nil
		w.release(s)
	} else {
		if s.streaming && !s.copies && s.err == nil {
			s.statement.Lose(err)
		}
		if w.err == nil || scope.SQLState(err) != "" {
			w.deliver(errorResponse(asPgError(err)))
		}
	}
	if w.err == nil { // otherwise pgx must close the connection
		w.deliver(&pgproto3.ReadyForQuery{TxStatus: byte(w.status)})
	}
}

// isReplayable is false for a request that the wire has not seen, and for one that binds
// the unnamed statement of an earlier request, which the wire's own queries have replaced.
func isReplayable(request []byte) bool {
	return len(request) > headerSize && !(request[0] == 'B' && bytes.HasPrefix(request[headerSize:], []byte{0, 0}))
}

func (w *wire) deliver(message pgproto3.BackendMessage) {
	encoded, err := message.Encode(nil)
	if err != nil {
		w.err = err
	}
	w.ready.Write(encoded)
}

// Query needs no context, because pgx interrupts the socket when that of the statement ends.
func (w *wire) Query(_ context.Context, sql string, arguments ...any) (string, error) {
	messages := []pgproto3.FrontendMessage{&pgproto3.Query{String: sql}}
	if len(arguments) > 0 {
		messages = []pgproto3.FrontendMessage{
			&pgproto3.Parse{Query: sql}, &pgproto3.Bind{Parameters: textParameters(arguments)}, &pgproto3.Execute{}, &pgproto3.Sync{},
		}
	}
	reply, err := w.exchange(messages...)
	return reply.value, err
}

// reply is what the wire needs of the response to a request of its own.
type reply struct {
	value      string
	count      int64 // of the last statement's rows
	parameters pgproto3.ParameterDescription
}

func (w *wire) exchange(messages ...pgproto3.FrontendMessage) (r reply, err error) {
	var request []byte
	for _, message := range messages {
		if request, err = message.Encode(request); err != nil {
			return reply{}, err
		}
	}
	if w.err == nil && len(request) > 0 {
		_, w.err = w.socket.Write(request)
	}
	for w.err == nil {
		var kind byte
		var message []byte
		switch kind, message, w.err = w.receive(); kind {
		case 'D':
			var row pgproto3.DataRow
			if w.err = row.Decode(message[headerSize:]); len(row.Values) > 0 {
				r.value = string(row.Values[0])
			}
		case 'C':
			r.count = commandTag(message).RowsAffected()
		case 't':
			w.err = r.parameters.Decode(message[headerSize:])
		case 'E':
			err = decodeError(message)
		case 'Z':
			return r, err
		}
	}
	if err == nil {
		err = w.err
	}
	return reply{}, err
}

func (w *wire) Exec(ctx context.Context, sql string) error {
	_, err := w.Query(ctx, sql)
	return err
}

func (w *wire) Count(_ context.Context, sql string) (int64, error) {
	reply, err := w.exchange(&pgproto3.Query{String: sql})
	return reply.count, err
}

func (w *wire) Rollback() {
	if err := w.Exec(context.Background(), "ROLLBACK"); w.err == nil {
		w.err = err
	}
}

func (w *wire) Status() scope.Status {
	if w.err != nil {
		return scope.Closed
	}
	return w.status
}

func commandTag(message []byte) pgconn.CommandTag {
	return pgconn.NewCommandTag(string(bytes.TrimRight(message[headerSize:], "\x00")))
}

func decodeError(message []byte) error {
	var response pgproto3.ErrorResponse
	if err := response.Decode(message[headerSize:]); err != nil {
		return err
	}
	return pgconn.ErrorResponseToPgError(&response)
}

// asPgError gives an error of the hook the SQLSTATE that treaty-proxy has for it.
func asPgError(err error) *pgconn.PgError {
	if pg, ok := err.(*pgconn.PgError); ok {
		return pg
	}
	code := scope.SQLState(err)
	switch {
	case code != "":
	case errors.Is(err, treaty.ErrConflict):
		code = "40001"
	case errors.Is(err, treaty.ErrEnded) || errors.Is(err, treaty.ErrRolledBack) || errors.Is(err, treaty.ErrRejected):
		code = "25000"
	default:
		code = "58000"
	}
	return &pgconn.PgError{Severity: "ERROR", SeverityUnlocalized: "ERROR", Code: code, Message: err.Error()}
}

func errorResponse(e *pgconn.PgError) *pgproto3.ErrorResponse {
	return &pgproto3.ErrorResponse{
		Severity: e.Severity, SeverityUnlocalized: e.SeverityUnlocalized, Code: e.Code, Message: e.Message, Detail: e.Detail, Hint: e.Hint,
		Position: e.Position, InternalPosition: e.InternalPosition, InternalQuery: e.InternalQuery, Where: e.Where,
		SchemaName: e.SchemaName, TableName: e.TableName, ColumnName: e.ColumnName, DataTypeName: e.DataTypeName, ConstraintName: e.ConstraintName,
		File: e.File, Line: e.Line, Routine: e.Routine,
	}
}

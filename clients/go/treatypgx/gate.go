package treatypgx

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/jackc/pgx/v5/pgproto3"

	"treaty.invalid/treaty/internal/scope"
)

// This file puts a statement's gate into pgx's request, because a tracer cannot change the text.
//
// A prepared statement gets a twin with the gated text and the same types. The twin counts only
// until pgx prepares that name again, so it follows pgx's DEALLOCATE and its recovery from DDL.

const twinsMax = 512 // the default capacity of pgx's own cache

type twin struct{ name, gate string }

// split returns the first message of a request, and the rest.
func split(request []byte) (kind byte, body, rest []byte) {
	size := 1 + int(binary.BigEndian.Uint32(request[1:]))
	return request[0], request[headerSize:size], request[size:]
}

// withGate returns what to send in place of one of pgx's requests, which it writes whole.
// If that needs a twin first, it describes pgx's statement, and prepareTwin follows.
func (w *wire) withGate(s *watch, request []byte) ([]byte, error) {
	gate := s.statement.Gate
	switch kind, body, rest := split(request); kind {
	case 'Q':
		s.isGated = true
		return (&pgproto3.Query{String: gate}).Encode(nil)
	case 'P':
		var parse pgproto3.Parse
		if err := parse.Decode(body); err != nil || rest[0] != 'B' { // it only prepares
			return request, err
		}
		parse.Query, s.isGated = gate, true
		gated, err := parse.Encode(nil)
		return append(gated, rest...), err
	case 'B':
		portal, after, _ := bytes.Cut(body, []byte{0})
		name, values, _ := bytes.Cut(after, []byte{0})
		twin := w.twins[string(name)]
		if twin.gate != gate {
			s.described = string(name)
			describe, err := (&pgproto3.Describe{ObjectType: 'S', Name: s.described}).Encode(nil)
			if err != nil {
				return nil, err
			}
			return (&pgproto3.Sync{}).Encode(describe)
		}
		s.isGated = true
		size := len(body) + headerSize - 1 + len(twin.name) - len(name)
		gated := binary.BigEndian.AppendUint32(append(make([]byte, 0, 1+size+len(rest)), kind), uint32(size))
		gated = append(append(append(gated, portal...), 0), twin.name...)
		return append(append(append(gated, 0), values...), rest...), nil
	}
	return request, nil
}

// prepareTwin reads the description of pgx's statement, which fails if DDL has changed its result. It then sends the gated request.
func (w *wire) prepareTwin(s *watch) {
	name, sum := s.described, sha256.Sum256([]byte(s.described))
	s.described = ""
	description, err := w.exchange()
	if err == nil {
		next := twin{fmt.Sprintf("treaty_gate_%x", sum[:16]), s.statement.Gate}
		var messages []pgproto3.FrontendMessage
		for other, old := range w.twins {
			if len(w.twins) < twinsMax {
				break
			}
			delete(w.twins, other)
			messages = append(messages, &pgproto3.Close{ObjectType: 'S', Name: old.name})
		}
		w.twins[name] = twin{name: next.name}
		_, err = w.exchange(append(messages, &pgproto3.Close{ObjectType: 'S', Name: next.name},
			&pgproto3.Parse{Name: next.name, Query: next.gate, ParameterOIDs: description.parameters.ParameterOIDs}, &pgproto3.Sync{})...)
		if err == nil {
			w.twins[name] = next
		}
	}
	if s.err = err; err != nil {
		s.unchecked = true // so that release() sends the error
		w.finish(s)
		return
	}
	var request []byte
	if request, w.err = w.withGate(s, s.request); w.err == nil {
		_, w.err = w.socket.Write(request)
	}
}

// forgetTwin is for a name that pgx prepares anew.
func (w *wire) forgetTwin(name string) {
	if old, ok := w.twins[name]; ok {
		w.twins[name] = twin{name: old.name}
	}
}

// isGateNotice examines a NoticeResponse.
func isGateNotice(message []byte) bool {
	return bytes.Contains(message, []byte("\x00C"+scope.GateNotice+"\x00"))
}

func (w *wire) HadGateNotice() bool { return w.hadGateNotice }

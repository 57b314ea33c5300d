package scope

import (
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"
)

func TestOnlyTheSameStatementOvercomesARefusal(t *testing.T) {
	const pay = "UPDATE accounts SET n = n - $1"
	failure := errors.New("the registration failed")
	for _, isOfStatement := range []bool{true, false} {
		s := &Scope{XID: "tc:1:5", Kind: Request}
		if !isOfStatement {
			s.drop(failure)
		}
		refused := Issue(30, pay)
		s.drop(failure)
		s.NoteResult(refused, failure)
		s.NoteResult(Issue(30, "INSERT INTO log VALUES ($1)"), nil)
		s.NoteResult(Issue(1, pay), nil)
		if s.Settle(0) == nil {
			t.Error("another statement has overcome the refusal")
		}
		s.NoteResult(Issue(30, pay), nil)
		if err := s.Settle(0); (err == nil) != isOfStatement {
			t.Errorf("only the statement has failed: %t; got %v", isOfStatement, err)
		}
	}
}

func TestOnlyTheSameStatementOvercomesAConflict(t *testing.T) {
	const read = "SELECT n FROM items WHERE id = $1"
	pointer := func(n int) *int { return &n }
	now, reader, cycle := time.Now(), strings.NewReader(""), []any{nil}
	cycle[0] = cycle
	for i, c := range []struct {
		query         string
		first, second any
		overcomes     bool
	}{
		{read, pointer(1), pointer(1), true},
		{read, pointer(1), pointer(2), false},
		{read, sql.NullTime{Time: now}, sql.NullTime{Time: now.Round(0)}, true},
		{read, now, now.Add(time.Microsecond), false},
		{read, map[string]any{"a": 1, "b": "x", "c": nil}, map[string]any{"c": nil, "b": "x", "a": 1}, true},
		{read, []string{"a b"}, []string{"a", "b"}, false},
		{read, []byte{}, []byte(nil), false},
		{read, reader, reader, false},
		{read, cycle, cycle, false},
		{"COMMIT", nil, nil, false},
		{"COPY items FROM STDIN", nil, nil, false},
	} {
		s := &Scope{XID: "tc:1:5", Kind: Request}
		earlier := Issue(c.first, c.query)
		s.NoteResult(Issue(c.first, c.query), ErrConflict)
		s.NoteResult(earlier, nil)
		s.NoteResult(Issue(c.first, "DELETE FROM items WHERE id = $1"), nil)
		if !s.HasNotedConflict() {
			t.Errorf("case %d: an earlier or different statement has overcome the conflict", i)
		}
		s.NoteResult(Issue(c.second, c.query), nil)
		if err := s.Settle(0); (err == nil) != c.overcomes {
			t.Errorf("case %d: got %v", i, err)
		}
	}
}

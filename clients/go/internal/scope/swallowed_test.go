package scope

import (
	"database/sql"
	"strings"
	"testing"
	"time"
)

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

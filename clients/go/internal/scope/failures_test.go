package scope

import (
	"cmp"
	"errors"
	"os"
	"strings"
	"testing"
)

func TestSavepointsAgreeWithTheSharedCases(t *testing.T) {
	cases, err := os.ReadFile("testdata/savepoint_cases.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(string(cases), "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		var s savepoints
		parts := strings.Split(line, " | ")
		var sent []string
		for _, sql := range parts[1:] {
			if sql[0] == '+' {
				continue
			}
			kind := Describe(false, sql).Kind
			if own := s.prepare(kind, []string{sql}); own != "" {
				sent = append(sent, "+"+own)
			}
			sent = append(sent, sql)
			s.note(kind, []string{sql}, nil)
		}
		if got := cmp.Or(s.rewind(), "nothing") + " | " + strings.Join(sent, " | "); got != line {
			t.Errorf("%s: got %q", line, got)
		}
	}
}

type stateError string

func (e stateError) Error() string    { return string(e) }
func (e stateError) SQLState() string { return string(e) }

func TestOnlyTheServersErrorProvesThatNoSavepointWasSet(t *testing.T) {
	for err, expected := range map[error]string{stateError("25P02"): "ROLLBACK AND CHAIN", errors.New("timeout"): ""} {
		var s savepoints
		if s.note(TextSavepoint, []string{"SAVEPOINT a"}, err); s.rewind() != expected {
			t.Errorf("after %v: got %q", err, s.rewind())
		}
	}
}

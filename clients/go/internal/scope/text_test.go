package scope

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
)

func wordsOf(text Text, backslashes bool) string {
	words := []string{[]string{TextPassive: "passive", TextQuery: "query", TextBegin: "begin", TextCommit: "commit", TextRollback: "rollback",
		TextSavepoint: "savepoint", TextRelease: "release", TextRollbackTo: "rollback_to", TextEscape: "escape"}[text.Kind]}
	for word, holds := range map[string]bool{
		"writes": text.Writes, "may_write": text.MayWrite, "changes_rows": text.ChangesRows,
		"states_write": text.StatesWrite, "fetches": text.Fetches, "chains": text.Chains, "locks_table": text.LocksTable, "nowait": text.NoWait,
		"lock=rows": text.Lock == RowLock, "lock=key_share": text.Lock == KeyShare,
		"cursor_lock=rows": text.CursorLock == RowLock, "cursor_lock=key_share": text.CursorLock == KeyShare,
	} {
		if holds && text.Kind != TextEscape {
			words = append(words, word)
		}
	}
	if backslashes {
		words = append(words, "backslashes")
	}
	return sorted(words)
}

func sorted(words []string) string {
	slices.Sort(words)
	return strings.Join(words, " ")
}

func TestDescribeAgreesWithTheSharedCases(t *testing.T) {
	file, err := os.ReadFile("testdata/sql_cases.txt") // a link, because go test's cache watches only the module
	if err != nil {
		t.Fatal(err)
	}
	var cases []string
	for line := range strings.SplitSeq(string(file), "\n") {
		if line != "" && !strings.HasPrefix(line, "#") {
			cases = append(cases, line)
		}
	}
	if len(cases) == 0 {
		t.Fatal("the file has no case")
	}
	for _, line := range cases {
		expected, quoted, _ := strings.Cut(line, " | ")
		var query string
		if err := json.Unmarshal([]byte(quoted), &query); err != nil {
			t.Fatal(line, err)
		}
		backslashes := strings.Contains(expected, "backslashes")
		got := wordsOf(Describe(backslashes, query), backslashes)
		if strings.HasPrefix(line, "scans:") {
			got = sorted([]string{"scans:", []string{NoScan: "none", ScansPlan: "plan", ScansTables: "tables", ScansCode: "code"}[Describe(false, query).Scans]})
		}
		if got != sorted(strings.Fields(expected)) {
			t.Errorf("%s: got %s", line, got)
		}
	}
}

func TestDescribeReadsBatchesAndCopies(t *testing.T) {
	if Describe(false, "SELECT 1 --", "COMMIT").Kind != TextEscape {
		t.Error("a COMMIT in a batch was missed")
	}
	if !Describe(false, "COPY t FROM stdin").CopiesIn || Describe(false, "COPY t TO stdout").CopiesIn {
		t.Error("a COPY has the wrong direction")
	}
}

func TestAWritingRoutineIsFoundOnlyByItsWholeNameBeforeAParenthesis(t *testing.T) {
	routines := writingRoutines{names: map[string]bool{"pay": true, "re-fund": true}}
	for query, want := range map[string]bool{
		"SELECT pay(1)":                     true,
		"SELECT count(*), shop.PAY\n(1)":    true,
		`SELECT * FROM "Pay" (1)`:           true,
		`SELECT "shop"."re-fund"(1)`:        true,
		"SELECT repay(1), pay2(), é$pay(1)": false,
		"SELECT max(pay) FROM pay":          false,
		"(SELECT 1)":                        false,
	} {
		if got := routines.isCalledIn(query); got != want {
			t.Errorf("%s: got %t", query, got)
		}
	}
}

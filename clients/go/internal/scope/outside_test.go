package scope

import "testing"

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

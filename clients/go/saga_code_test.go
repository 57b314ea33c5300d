package treaty

import (
	"errors"
	"testing"
)

func TestReplayedRefusalMatchesItsSentinel(t *testing.T) {
	var flow Flow[any]
	flow.request.Journal = []journalEntry{{Kind: "step", Name: "charge", Error: "Declined", Message: "no funds"}}
	_, err := Do[any, int](&flow, "charge", nil, nil)
	for sentinel, want := range map[error]bool{
		Refuse("Declined", "no funds"): true,
		Refuse("Declined", ""):         true,
		Refuse("Declined", "stolen"):   false,
		Refuse("SoldOut", "no funds"):  false,
		ErrPaused:                      false,
	} {
		if errors.Is(err, sentinel) != want {
			t.Errorf("errors.Is(%v, %v) should be %v", err, sentinel, want)
		}
	}
}

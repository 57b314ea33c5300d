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

func TestAResultThatJSONDropsIsRejected(t *testing.T) {
	type hidden struct{ id int }
	type sparse struct {
		ID    int `json:",omitempty"`
		cache int
	}
	for result, want := range map[any]string{
		hidden{7}:      "",
		&hidden{7}:     "",
		nil:            `{"result":null}`,
		(*hidden)(nil): `{"result":null}`,
		struct{}{}:     `{"result":{}}`,
		sparse{0, 1}:   `{"result":{}}`,
		sparse{7, 1}:   `{"result":{"ID":7}}`,
	} {
		if got, err := encodeOutcome(result); string(got) != want || (err != nil) != (want == "") {
			t.Errorf("%#v: got %s, %v", result, got, err)
		}
	}
}

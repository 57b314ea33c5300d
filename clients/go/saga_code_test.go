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
		if got, err := encodeOutcome(result, new(any)); string(got) != want || (err != nil) != (want == "") {
			t.Errorf("%#v: got %s, %v", result, got, err)
		}
	}
}

func TestARoundedIntegerStopsTheReplay(t *testing.T) {
	for _, c := range []struct {
		stored string
		out    any
		want   error
	}{
		{`9007199254740993`, new(any), ErrPaused},
		{`{"id":[1,-9007199254740993]}`, new(map[string]any), ErrPaused},
		{`{"id":9007199254740993}`, new(struct{ ID any }), ErrPaused},
		{`{"id":9007199254740993}`, new(struct{ ID int64 }), nil},
		{`{"id":9007199254740993}`, new(struct{ Other any }), nil},
		{`[9007199254740992,"9007199254740993",0.10000000000000001,1e20]`, new(any), nil},
	} {
		if err := new(Flow[any]).decode("a", []byte(c.stored), c.out); err != c.want {
			t.Errorf("%s into %T: got %v", c.stored, c.out, err)
		}
	}
}

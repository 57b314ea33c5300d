package treaty

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"math"
	"math/big"
	"net/netip"
	"reflect"
	"testing"
	"time"
	"uuid"
)

// containers returns v in each kind of container that keeps its type.
func containers(v reflect.Value) []reflect.Value {
	pointer := reflect.New(v.Type())
	pointer.Elem().Set(v)
	array := reflect.New(reflect.ArrayOf(1, v.Type())).Elem()
	array.Index(0).Set(v)
	record := reflect.New(reflect.StructOf([]reflect.StructField{{Name: "Field", Type: v.Type()}})).Elem()
	record.Field(0).Set(v)
	table := reflect.MakeMap(reflect.MapOf(reflect.TypeFor[int](), v.Type()))
	table.SetMapIndex(reflect.ValueOf(1), v)
	return []reflect.Value{pointer, array, array.Slice(0, 1), record, table}
}

type writeOnly int

func (writeOnly) MarshalText() ([]byte, error) { return []byte("paid"), nil }

// appended and streamed have only the methods that encoding/json calls from Go 1.27 on.
type (
	appended struct{ text string }
	streamed struct{ n int }
)

func (a appended) AppendText(b []byte) ([]byte, error)     { return append(b, a.text...), nil }
func (a *appended) UnmarshalText(b []byte) error           { a.text = string(b); return nil }
func (s streamed) MarshalJSONTo(e *jsontext.Encoder) error { return jsonv2.MarshalEncode(e, s.n) }
func (s *streamed) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	return jsonv2.UnmarshalDecode(d, &s.n)
}

type (
	Order   struct{ ID, Items int }
	Payment struct{ ID, Cents int }
	Receipt struct {
		Number int `json:"ID"`
	}
	model  struct{ Order }
	twoIDs struct {
		Order
		*Payment
	}
	unevenIDs struct {
		model
		Payment
	}
	taggedID struct {
		Order
		Receipt
	}
	namedIDs struct {
		Order `json:"order"`
		Payment
	}
	embeddedByTag struct {
		A Order    `json:",embed"`
		B *Payment `json:",embed"`
	}
	withRest[T any] struct {
		ID   int
		Rest T `json:",embed"`
	}
	twoRests struct {
		A map[string]int `json:",embed"`
		B map[string]int `json:",embed"`
	}
)

func TestAResultMayShadowTheFieldsThatItEmbeds(t *testing.T) {
	type Outer struct {
		*Outer
		twoIDs
		ID string
	}
	if _, err := encodeOutcome(Outer{nil, twoIDs{Order{1, 2}, &Payment{3, 4}}, "a"}, new(Outer)); err != nil {
		t.Error(err)
	}
}

func TestAnyResultIsReplayedEqualOrRejected(t *testing.T) {
	type hidden struct{ id int }
	type visible struct{ ID int }
	type embedsHidden struct{ hidden }
	type embedsVisible struct{ visible }
	var check func(v reflect.Value, depth int, mustPass bool)
	check = func(v reflect.Value, depth int, mustPass bool) {
		var entry journalEntry
		replayed := reflect.New(v.Type())
		outcome, err := encodeOutcome(v.Interface(), reflect.New(v.Type()).Interface())
		if err == nil && json.Unmarshal(outcome, &entry) == nil {
			if err = new(Flow[any]).replay(&entry, replayed.Interface()); err != nil {
				t.Errorf("%#v was stored as %s, which cannot be replayed", v, outcome)
			}
		}
		if err != nil && mustPass || err == nil && !reflect.DeepEqual(replayed.Elem().Interface(), v.Interface()) {
			t.Errorf("%#v was stored as %s and replayed as %#v, with error %v", v, outcome, replayed.Elem(), err)
		} else if depth > 0 {
			for _, outer := range containers(v) {
				check(outer, depth-1, mustPass)
			}
		}
	}
	for mustPass, leaves := range map[bool][]any{
		true: {0, false, "", "ä😀\x00<\ufffd", "9007199254740993", int64(math.MinInt64), uint64(math.MaxUint64), 0.1, 1e300,
			[]byte{0xff}, json.RawMessage("{}"), json.Number("9007199254740993"), big.NewInt(7), time.Unix(1, 1).UTC(),
			netip.IPv6Unspecified(), struct{}{}, hidden{}, embedsVisible{visible{7}}, []any{nil, "a", float64(1 << 60)},
			model{Order{1, 2}}, twoIDs{Order{0, 2}, &Payment{0, 4}}, unevenIDs{model{}, Payment{3, 4}}, taggedID{Order{}, Receipt{3}},
			namedIDs{Order{1, 2}, Payment{3, 4}}, uuid.Max(), appended{"a"}, streamed{7}, embeddedByTag{Order{0, 2}, &Payment{0, 4}},
			withRest[map[string]int]{1, map[string]int{"a": 2}}, withRest[jsontext.Value]{1, jsontext.Value(`{"a":2}`)}},
		false: {math.NaN(), math.Inf(-1), 1i, "\xff", map[string]int{"\xff": 1}, hidden{7}, embedsHidden{hidden{7}}, *big.NewInt(7),
			[]error{errors.New("a")}, []any{hidden{7}}, []any{int64(1<<53 + 1)}, []any{uint64(math.MaxUint64)},
			[]any{int64(-1<<53 - 1), "9007199254740993"}, writeOnly(1), []fmt.Stringer{time.Second},
			twoIDs{Order{1, 2}, nil}, twoIDs{Order{}, &Payment{3, 4}}, struct{ twoIDs }{twoIDs{Order{1, 2}, nil}},
			unevenIDs{model{Order{1, 2}}, Payment{3, 4}}, taggedID{Order{1, 2}, Receipt{3}}, embeddedByTag{Order{1, 2}, &Payment{3, 4}},
			withRest[map[string]int]{1, map[string]int{"id": 2}}, withRest[jsontext.Value]{1, jsontext.Value(`{"ID":2}`)},
			twoRests{A: map[string]int{"a": 1}}},
	} {
		for _, leaf := range leaves {
			check(reflect.ValueOf(leaf), 3, mustPass)
		}
	}
}

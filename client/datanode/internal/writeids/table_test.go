package writeids

import (
	"testing"

	"google.golang.org/protobuf/proto"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// known returns those of the ids a, b and c that t has.
func known(t *Table) (ids string) {
	for _, id := range []string{"a", "b", "c"} {
		if _, ok := t.Get([]byte(id)); ok {
			ids += id
		}
	}
	return ids
}

func TestAgesSurviveMergesAndOtherClocks(t *testing.T) {
	first, second := New(nil), New(nil)
	first.Add([]byte("a"), 1000, Outcome{})
	first.Add([]byte("b"), 1001, Outcome{})
	second.Add([]byte("c"), 9_000_000, Outcome{})
	table := Merge(first.History, second.History)
	table.ChangeClock(1)
	for late, want := range []string{"abc", "bc", ""} {
		if table.Expire(Lifetime.Milliseconds() + int64(late)); known(table) != want {
			t.Errorf("%d ms after the lifetime of a, it has %q", late, known(table))
		}
	}
}

func TestOutcomesSurviveASnapshot(t *testing.T) {
	for _, want := range []Outcome{{Applied, []byte("result")}, {Applied, nil}, {Refused, []byte("no")}, {Refused, nil}, {Unknown, nil}} {
		table, header := New(nil), &datanodepb.SnapshotHeader{}
		table.Add([]byte("a"), 1, want)
		table.WriteInto(header)
		data, _ := proto.Marshal(header)
		err := proto.Unmarshal(data, header)
		if got, ok := New(header.GetWrites()).Get([]byte("a")); !ok || got.Kind != want.Kind || string(got.Data) != string(want.Data) {
			t.Errorf("got %v (%v), want %v", got, err, want)
		}
	}
}

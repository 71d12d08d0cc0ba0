package schema

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestSetTTL(t *testing.T) {
	s := &metasrvpb.TableSchema{}
	for text, want := range map[string]time.Duration{"1s": time.Second, "1h30m": 90 * time.Minute, "1w1d": 8 * day, "100y": maxTTL, "forever": 0} {
		if err := SetTTL(s, text); err != nil || TTL(s) != want {
			t.Errorf("%s: got %v, %v", text, TTL(s), err)
		}
	}
	for _, text := range []string{"", "0s", "7", "d", "-1d", "1.5h", "500ms", "1M", "1d ", "100y1s", "18446744073709551615w"} {
		if err := SetTTL(s, text); !errors.Is(err, metasrv.ErrInvalidArgument) {
			t.Errorf("%q: got %v, %v", text, TTL(s), err)
		}
	}
}

func TestDescribeTTL(t *testing.T) {
	for text, want := range map[string]string{
		"6m": "6 minutes", "1y2w3d": "1 year 2 weeks 3 days", "1h90s": "1 hour 90 seconds", "forever": "", "6M": "", "": "",
	} {
		if got := DescribeTTL(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestPositions(t *testing.T) {
	type columns = []*metasrvpb.Column
	// Column b was dropped, a was renamed to b, and another a was added.
	next := &metasrvpb.TableSchema{Version: 9, Columns: columns{{Name: "b", Id: 1, OriginalName: "a"}, {Name: "a", Id: 3}}}
	for _, c := range []struct {
		old  *metasrvpb.TableSchema
		want []int
	}{
		{nil, []int{-1, -1}},
		{&metasrvpb.TableSchema{Columns: columns{{Name: "a"}, {Name: "b"}}}, []int{0, -1}},
		{&metasrvpb.TableSchema{Columns: columns{{Name: "b"}, {Name: "x"}, {Name: "a"}}}, []int{2, -1}}, // before an AlterTable
		{&metasrvpb.TableSchema{Version: 5, Columns: columns{{Name: "a", Id: 1}, {Name: "b", Id: 2}, {Name: "c", Id: 3}}}, []int{0, 2}},
	} {
		if got := Positions(c.old, next); !slices.Equal(got, c.want) {
			t.Errorf("from %v: got %v, want %v", c.old, got, c.want)
		}
	}
}

func TestCheckSuccessor(t *testing.T) {
	next := &metasrvpb.TableSchema{Version: 3, Columns: []*metasrvpb.Column{{Id: 1}}, PrimaryKey: []string{"a", "b"}}
	for name, change := range map[string]func(*metasrvpb.TableSchema){
		"":             func(*metasrvpb.TableSchema) {},
		"dropped":      func(s *metasrvpb.TableSchema) { s.Columns = nil },
		"type":         func(s *metasrvpb.TableSchema) { s.Columns[0].Type++ },
		"no key":       func(s *metasrvpb.TableSchema) { s.PrimaryKey = nil },
		"another key":  func(s *metasrvpb.TableSchema) { s.PrimaryKey = []string{"b"} },
		"a longer key": func(s *metasrvpb.TableSchema) { s.PrimaryKey = []string{"a", "b", "c"} },
		"time index":   func(s *metasrvpb.TableSchema) { s.TimeIndex = "a" },
	} {
		old := &metasrvpb.TableSchema{Version: 2, LastColumnId: 1, Columns: []*metasrvpb.Column{{Id: 1}}, PrimaryKey: []string{"a"}}
		if change(old); (CheckSuccessor(old, next) == nil) != (name == "") {
			t.Errorf("%q: got %v", name, CheckSuccessor(old, next))
		}
	}
}

package audit

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// OK is the outcome of a call without an error.
const OK = "OK"

// Filter selects calls. Zero values select all.
type Filter struct {
	// SinceMs is a wall time in milliseconds.
	SinceMs int64
	// Who is the name or the address of the caller.
	Who string
	// Method and Object are parts of the method and of the object, in upper or lower case.
	Method, Object string
	OnlyFailed     bool
}

func (f Filter) matches(c *metasrvpb.AuditedCall) bool {
	return c.TimeMs >= f.SinceMs && (f.Who == "" || f.Who == c.Who || f.Who == c.Address) &&
		contains(c.Method, f.Method) && contains(c.Object, f.Object) && (!f.OnlyFailed || c.Outcome != OK)
}

func contains(text, part string) bool {
	return part == "" || strings.Contains(strings.ToLower(text), strings.ToLower(part))
}

// Place is the place of a call in the list of all calls.
type Place struct {
	TimeMs int64
	ID     uint64
}

// PlaceOf returns the place of a call.
func PlaceOf(c *metasrvpb.AuditedCall) Place { return Place{c.TimeMs, c.Id} }

func (p Place) compare(q Place) int {
	return cmp.Or(cmp.Compare(p.TimeMs, q.TimeMs), cmp.Compare(p.ID, q.ID))
}

// Latest returns the selected calls before a place, the latest first. The zero place means all
// calls. The iteration stops after an error.
func Latest(v state.View, f Filter, before Place) iter.Seq2[*metasrvpb.AuditedCall, error] {
	type stored struct {
		Place
		value []byte
	}
	return func(yield func(*metasrvpb.AuditedCall, error) bool) {
		var all []stored
		for _, s := range shares {
			for _, value := range v.Ascend(s.prefix, s.stop) {
				if p := placeOf(value); before == (Place{}) || p.compare(before) < 0 {
					all = append(all, stored{p, value})
				}
			}
		}
		slices.SortFunc(all, func(a, b stored) int { return b.compare(a.Place) })
		for _, s := range all {
			c := &metasrvpb.AuditedCall{}
			if err := state.Decode(s.value, c); err != nil {
				yield(nil, fmt.Errorf("audited call %d: %w", s.ID, err))
				return
			}
			if f.matches(c) && !yield(c, nil) {
				return
			}
		}
	}
}

// placeOf returns the place of an encoded call.
func placeOf(value []byte) Place {
	id, _ := state.Field(value, 1)
	ms, _ := state.Field(value, 2)
	return Place{int64(ms), id}
}

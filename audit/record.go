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

// Filter selects audited calls. A field with the zero value matches every call.
type Filter struct {
	// SinceMs is the earliest call time to match, in Unix milliseconds.
	SinceMs int64
	// Who is the name or the address of the caller.
	Who string
	// Method and Object are substrings to match, ignoring case.
	Method, Object string
	OnlyFailed     bool
}

func (f Filter) matches(c *metasrvpb.AuditedCall) bool {
	return c.TimeMs >= f.SinceMs && (f.Who == "" || f.Who == c.Who || f.Who == c.Address) &&
		containsFold(c.Method, f.Method) && containsFold(c.Object, f.Object) && (!f.OnlyFailed || c.Outcome != OK)
}

func containsFold(text, part string) bool {
	return part == "" || strings.Contains(strings.ToLower(text), strings.ToLower(part))
}

// Position is a cursor into the list of all calls, which is sorted by time and id.
type Position struct {
	TimeMs int64
	ID     uint64
}

// PositionOf returns the list cursor that points at c.
func PositionOf(c *metasrvpb.AuditedCall) Position { return Position{c.TimeMs, c.Id} }

func (p Position) compare(q Position) int {
	return cmp.Or(cmp.Compare(p.TimeMs, q.TimeMs), cmp.Compare(p.ID, q.ID))
}

// Latest iterates over the calls that match f and are older than before, newest first. A zero
// before starts at the newest call. The iteration stops after an error.
func Latest(v state.View, f Filter, before Position) iter.Seq2[*metasrvpb.AuditedCall, error] {
	type stored struct {
		Position
		value []byte
	}
	return func(yield func(*metasrvpb.AuditedCall, error) bool) {
		var all []stored
		for _, s := range auditKeyspaces {
			for _, value := range v.Ascend(s.prefix, s.endKey) {
				if p := decodePosition(value); before == (Position{}) || p.compare(before) < 0 {
					all = append(all, stored{p, value})
				}
			}
		}
		slices.SortFunc(all, func(a, b stored) int { return b.compare(a.Position) })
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

// decodePosition extracts the time and id from an encoded AuditedCall, without decoding the rest.
func decodePosition(value []byte) Position {
	id, _ := state.Field(value, 1)
	ms, _ := state.Field(value, 2)
	return Position{int64(ms), id}
}

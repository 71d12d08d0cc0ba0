package events

import (
	"bytes"
	"iter"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Filter selects events. A field with the zero value matches every event.
type Filter struct {
	// AfterID and BeforeID are exclusive bounds of the ids.
	AfterID, BeforeID uint64
	// SinceMs is the earliest wall time.
	SinceMs int64
	// KindPrefix is the beginning of the kind.
	KindPrefix string
	Node       uint64
	// Table selects all events of each table that has or had this name.
	Table metasrv.TableName
}

// Latest returns the events that match f, the highest id first. It stops after an error.
func Latest(v state.View, f Filter) iter.Seq2[*metasrvpb.Event, error] {
	return func(yield func(*metasrvpb.Event, error) bool) {
		var tables map[uint64]bool
		if f.Table != (metasrv.TableName{}) {
			tables = tablesNamed(v, f.Table)
		}
		for key, value := range v.Ascend(eventKey(f.BeforeID-1), eventKey(f.AfterID)) { // 0 wraps around
			r := &storagepb.EventRecord{}
			if err := decode(key, value, r); err != nil {
				yield(nil, err)
				return
			}
			if f.matches(r, tables) && !yield(r.Event, nil) {
				return
			}
		}
	}
}

// matches reports whether f selects r. tables has the ids for f.Table, or is nil.
func (f Filter) matches(r *storagepb.EventRecord, tables map[uint64]bool) bool {
	return r.Event.GetTimeMs() >= f.SinceMs && strings.HasPrefix(r.Event.GetKind(), f.KindPrefix) &&
		(f.Node == 0 || slices.Contains(r.NodeIds, f.Node)) &&
		(tables == nil || isAboutAny(r, tables))
}

func isAboutAny(r *storagepb.EventRecord, tables map[uint64]bool) bool {
	//purity:allow the result is the same in every order
	for id := range tables {
		if i, found := slices.BinarySearch(r.TableIds, id); found || r.TablesAreARange && i == 1 {
			return true
		}
	}
	return false
}

// tablesNamed returns the ids of the tables that have this name now, or in any event.
func tablesNamed(v state.View, name metasrv.TableName) map[uint64]bool {
	ids := map[uint64]bool{}
	if id, _, ok := catalog.NamedTable(v, name); ok {
		ids[uint64(id)] = true
	}
	for _, value := range v.Ascend(eventPrefix, eventPrefixEnd) {
		if !bytes.Contains(value, []byte(name.Table)) {
			continue
		}
		r := &storagepb.EventRecord{}
		_ = state.Decode(value, r) // Latest reports the error
		for _, t := range r.Event.GetTables() {
			if catalog.NameOf(t.TableName) == name {
				ids[t.TableId] = true
			}
		}
	}
	return ids
}

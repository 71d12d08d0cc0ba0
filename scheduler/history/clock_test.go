package history

import (
	"testing"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/scheduler/load"
)

// recordWindow applies the records of a window, in which node 1 serves tables with one region.
func recordWindow(s *Store, end int64, tables ...uint64) {
	loads, last := &peerpb.TableLoads{TableIds: tables}, &peerpb.MinuteLoads{NodeIds: []uint64{1}, NodeLoads: []float32{1, 2, 3, 4}}
	for _, id := range tables {
		p := load.Pack(load.Load{Write: 10})
		loads.Regions, loads.Loads = append(loads.Regions, 1), append(loads.Loads, encodeFixedSize(p)...)
		last.RegionIds, last.RegionLoads = append(last.RegionIds, id<<32), append(last.RegionLoads, encodeFixedSize(p, p)...)
	}
	s.apply(&peerpb.LoadRecord{Number: s.latestRecord() + 1, End: end, Part: &peerpb.LoadRecord_Minute{Minute: last}})
	s.apply(&peerpb.LoadRecord{Number: s.latestRecord() + 1, End: end, Part: &peerpb.LoadRecord_Tables{Tables: loads}})
	s.apply(&peerpb.LoadRecord{Number: s.latestRecord() + 1, End: end, Part: &peerpb.LoadRecord_WindowEnd{WindowEnd: &peerpb.WindowEnd{NodeIds: []uint64{1}}}})
}

// plans reports whether the load is known for a window before now.
func plans(s *Store, now time.Time) bool {
	snapshot := s.Snapshot()
	defer snapshot.Release()
	return snapshot.HasHistorySince(now.Add(-load.Window * time.Second))
}

func TestAWrongClockLeavesNoTrace(t *testing.T) {
	const began = 1000 * 24 * hour
	for _, off := range []int64{24 * hour, -24 * hour} {
		s := NewStore()
		recordWindow(s, began+off, 7, 8)
		recordWindow(s, began+load.Window, 7)
		recordWindow(s, began+2*load.Window, 7)
		now := time.Unix(began+2*load.Window, 0)
		if !plans(s, now) {
			t.Errorf("off by %d s: the load counts as unknown", off)
		}
		if node, table := s.Node(1, now).Since, s.Table(7, now).Since; max(node, table) >= now.Unix() {
			t.Errorf("off by %d s: the node is known since %d and the table since %d", off, node, table)
		}
		if len(s.tables) != 1 || len(s.busyRegions) != 1 {
			t.Errorf("off by %d s: %d tables and %d busy regions are known, want one each", off, len(s.tables), len(s.busyRegions))
		}
	}
}

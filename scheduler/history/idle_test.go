package history

import (
	"encoding/binary"
	"runtime"
	"slices"
	"testing"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/scheduler/load"
)

// recordLoads records the loads of the regions of each table, window after window.
func recordLoads(s *Store, window int, tables map[metasrv.TableID][]load.Packed) {
	record := &peerpb.TableLoads{}
	for id, loads := range tables {
		record.TableIds, record.Regions = append(record.TableIds, uint64(id)), append(record.Regions, uint32(len(loads)))
		for _, l := range loads {
			record.Loads = binary.LittleEndian.AppendUint32(record.Loads, uint32(l))
		}
	}
	s.apply(&peerpb.LoadRecord{
		Number: uint64(window), End: int64(window) * load.Window, Part: &peerpb.LoadRecord_Tables{Tables: record},
	})
}

// Tables without load take hardly any memory, on the metasrv leader and on a member that copies.
func TestIdleTablesShareTheirHistories(t *testing.T) {
	const tables, regions, maxBytes = 2000, 10, 60.0
	idle, silent := map[metasrv.TableID][]load.Packed{}, map[metasrv.TableID][]load.Packed{}
	for id := range metasrv.TableID(tables) {
		idle[metasrv.FirstTableID+id] = make([]load.Packed, regions)
		silent[metasrv.FirstTableID+id] = slices.Repeat([]load.Packed{load.Unknown}, regions)
	}
	before := heapBytes()
	leader, follower := NewStore(), NewStore()
	recordLoads(leader, 1, silent)
	if perRegion := float64(heapBytes()-before) / (tables * regions); perRegion > maxBytes {
		t.Errorf("a region whose load is unknown takes %.0f bytes, want at most %.0f", perRegion, maxBytes)
	}
	recordLoads(leader, 2, idle)
	recordLoads(leader, 3, idle)
	for _, h := range leader.historiesAfter(nil) {
		if err := follower.installHistory(h); err != nil {
			t.Fatal(err)
		}
	}
	if len(follower.tables) == 0 {
		t.Fatal("nothing was copied")
	}
	perRegion := float64(heapBytes()-before) / float64(regions*(len(leader.tables)+len(follower.tables)))
	if perRegion > maxBytes {
		t.Errorf("an idle region takes %.0f bytes, want at most %.0f", perRegion, maxBytes)
	}
	runtime.KeepAlive(leader)
	runtime.KeepAlive(follower)
}

func heapBytes() int64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// A region has the same history whether its table was idle at first or not, and other idle tables
// stay idle.
func TestIdleTableGetsALoad(t *testing.T) {
	const quiet, other, busy = metasrv.FirstTableID, metasrv.FirstTableID + 1, metasrv.FirstTableID + 2
	s := NewStore()
	for window := 1; window < 100; window++ {
		first := load.Packed(0)
		if window >= 50 {
			first = load.Pack(load.Load{Write: float32(window), Read: 3})
		}
		regions := 2
		if window >= 30 {
			regions = 3 // the table was split
		}
		loads := make([]load.Packed, regions)
		loads[0] = first
		recordLoads(s, window, map[metasrv.TableID][]load.Packed{
			quiet: loads, other: make([]load.Packed, 2), busy: append(slices.Clone(loads), load.Pack(load.Load{Write: 1})),
		})
	}
	got, want := s.tables[quiet], s.tables[busy]
	if *got.histories[0] != *want.histories[0] || *got.histories[1] != *want.histories[1] {
		t.Errorf("a table that was idle at first has the histories\n%v, want\n%v", got.histories[:2], want.histories[:2])
	}
	if !slices.Equal(got.samples[:2], want.samples[:2]) || got.samples[2] >= got.samples[1] {
		t.Errorf("a table that was idle at first has %v samples, another one %v", got.samples, want.samples)
	}
	if current := s.tables[other].histories[0].Current(); current != (load.Load{}) || s.tables[other].histories[0] != &idleHistory {
		t.Errorf("an idle table has the load %v", current)
	}
}

package history

import (
	"maps"
	"slices"
	"sync"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/load"
)

// Store is one member's copy of the cluster's load history. Loop fills it on the metasrv leader,
// and Follow fills it on the other members. Save and Load preserve it across restarts.
type Store struct {
	mu     sync.Mutex // guards the fields below
	nodes  map[metasrv.NodeID]*nodeHistory
	tables map[metasrv.TableID]*tableHistory
	// busyRegions holds the per-minute and per-hour loads of the busiest regions.
	busyRegions map[metasrv.RegionID]*busyRegionHistory
	// lastWindowEnd is the end of the last recorded load.Window in Unix seconds, or 0 if there is
	// none.
	lastWindowEnd int64
	// since and until are the start and the end of the history, in Unix seconds. They are 0 if it
	// is empty.
	since, until int64
	journal      journal
	// hasGap is true if records of the current load.Window are missing.
	hasGap bool
	// stale is true if Load restored data older than staleAfter, and no load window has been
	// recorded since.
	stale bool
	// interruptedSync is the progress of a failed full sync that can be resumed, or nil.
	interruptedSync *fullSyncProgress
	// openSnapshots counts unreleased snapshots. While there are any, histories are copied on
	// write.
	openSnapshots int
	// sortedIDs caches the sorted keys of tables. It is nil when invalidated.
	sortedIDs []metasrv.TableID
}

// NewStore returns an empty store.
func NewStore() *Store {
	return &Store{
		nodes: map[metasrv.NodeID]*nodeHistory{}, tables: map[metasrv.TableID]*tableHistory{}, busyRegions: map[metasrv.RegionID]*busyRegionHistory{},
	}
}

// journalRetention is how long records are kept for incremental replication, in seconds. A member
// that lags further behind needs a full sync.
const journalRetention = hour / 2

// journal keeps the most recent load records for replication to followers.
type journal struct {
	records []*peerpb.LoadRecord
	// latest is the sequence number of the newest record. compacted is the sequence number of the
	// newest discarded record.
	latest, compacted uint64
}

func (j *journal) add(r *peerpb.LoadRecord) {
	if r.GetNumber() <= j.latest {
		return // outdated: this member became leader and wrote newer records
	}
	j.latest = r.GetNumber()
	j.records = append(j.records, r)
	old := 0
	for old < len(j.records) && exceedsRetention(j.records[old], r) {
		j.compacted = j.records[old].GetNumber()
		old++
	}
	j.records = slices.Delete(j.records, 0, old)
}

// exceedsRetention reports whether the timestamps of a and b are more than journalRetention apart.
// It checks both directions, because a previous leader's clock may have been ahead.
func exceedsRetention(a, b *peerpb.LoadRecord) bool {
	between := b.GetEnd() - a.GetEnd()
	return between > journalRetention || between < -journalRetention
}

// apply adds r to the histories and the journal. It ignores duplicate or outdated records, and
// records that begin before 1970.
func (s *Store) apply(r *peerpb.LoadRecord) {
	if r.GetNumber() <= s.latestRecord() || r.GetEnd() < load.Window {
		return
	}
	began := r.GetEnd() - minute
	switch part := r.GetPart().(type) {
	case *peerpb.LoadRecord_Minute:
		s.applyMinute(r, part.Minute)
	case *peerpb.LoadRecord_Tables:
		began = r.GetEnd() - load.Window
		s.applyTables(r, part.Tables)
	case *peerpb.LoadRecord_WindowEnd:
		s.applyWindowEnd(r, part.WindowEnd)
	case *peerpb.LoadRecord_Replaced:
		s.applyReplaced(r, part.Replaced)
	}
	// Update the journal last, so that a concurrent full sync finds every journaled record already
	// applied to the histories.
	s.mu.Lock()
	defer s.mu.Unlock()
	s.journal.add(r)
	s.since = historyStartTime(s.since, began, r.GetEnd())
	s.until = r.GetEnd()
}

// historyStartTime returns a history's start time after adding a record that covers [began, end].
// since is the previous start, or 0. A previous start later than end is due to clock skew, and is
// replaced.
func historyStartTime(since, began, end int64) int64 {
	if since == 0 || since > end {
		return began
	}
	return since
}

// latestRecord returns the sequence number of the last applied load record.
func (s *Store) latestRecord() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.journal.latest
}

func (s *Store) applyMinute(r *peerpb.LoadRecord, m *peerpb.MinuteLoads) {
	s.mu.Lock()
	defer s.mu.Unlock()
	start, loads := r.GetEnd()-minute, m.GetNodeLoads()
	for _, id := range m.GetNodeIds() {
		if len(loads) < 4 {
			break
		}
		n := s.nodes[metasrv.NodeID(id)]
		if n == nil {
			n = &nodeHistory{since: start}
			s.nodes[metasrv.NodeID(id)] = n
		}
		if n.lastMinuteRecord < r.GetNumber() {
			n.lastMinuteRecord, n.since = r.GetNumber(), historyStartTime(n.since, start, r.GetEnd())
			n.addMinute(Interval{Start: start, Mean: load.Load{Read: loads[0], Write: loads[1]}, Peak: load.Load{Read: loads[2], Write: loads[3]}})
		}
		loads = loads[4:]
	}
	cells := m.GetRegionLoads()
	for _, id := range m.GetRegionIds() {
		if len(cells) < 2*packedLoadBytes {
			break
		}
		b := s.busyRegions[metasrv.RegionID(id)]
		if b == nil {
			b = &busyRegionHistory{}
			s.busyRegions[metasrv.RegionID(id)] = b
		}
		if b.LastRecord < r.GetNumber() {
			b.LastRecord = r.GetNumber()
			b.addMinute(start, loadCell{Mean: readPackedLoad(cells), Peak: readPackedLoad(cells[packedLoadBytes:])})
		}
		cells = cells[2*packedLoadBytes:]
	}
}

// applyTables applies the region loads in t. It releases s.mu between tables, so that readers
// aren't blocked for the whole record.
func (s *Store) applyTables(r *peerpb.LoadRecord, t *peerpb.TableLoads) {
	loads, sizes := t.GetLoads(), t.GetRegions()
	for i, id := range t.GetTableIds() {
		if i >= len(sizes) || uint64(len(loads)) < uint64(sizes[i])*packedLoadBytes {
			return
		}
		size := int(sizes[i]) * packedLoadBytes
		s.applyTable(r, metasrv.TableID(id), router.SequentialIndex(int(sizes[i])), loads[:size])
		loads = loads[size:]
	}
	for _, sparse := range t.GetSparseTables() {
		if numbers := sparse.GetRegionNumbers(); len(sparse.GetLoads()) == len(numbers)*packedLoadBytes {
			s.applyTable(r, metasrv.TableID(sparse.GetTableId()), router.NewRegionIndex(numbers), sparse.GetLoads(), sparse.GetOrigins()...)
		}
	}
}

func (s *Store) applyTable(r *peerpb.LoadRecord, id metasrv.TableID, index router.RegionIndex, loads []byte, origins ...*peerpb.RegionOrigin) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.tables[id]
	if t == nil {
		t = &tableHistory{since: r.GetEnd() - load.Window}
		s.tables[id], s.sortedIDs = t, nil
	}
	if t.lastRecord >= r.GetNumber() {
		return // a full sync already included this record
	}
	t.lastRecord, t.lastWindowEnd = r.GetNumber(), r.GetEnd()
	t.since = historyStartTime(t.since, r.GetEnd()-load.Window, r.GetEnd())
	var heirs map[int]bool // they have served only a part of this window
	if !t.index.Equal(index) || s.openSnapshots > 0 {
		heirs = t.replaceRegions(index, origins, loads) // copy on write, if a snapshot is open
	}
	for i, own := range t.histories {
		h := *own
		l, known := readPackedLoad(loads[i*packedLoadBytes:]).Load()
		if !known {
			// No node reported the region, so it is probably unavailable. Repeat its current load
			// instead of recording zero, because the traffic will return after the outage.
			l = h.Current()
		} else if heirs[i] {
			l = maxLoad(l, h.Current())
		}
		if known || h.HasObservations() {
			addWindowLoad(&h, &t.samples[i], r.GetEnd(), l)
		}
		switch {
		case h == *own:
		case own == &noHistory || own == &idleHistory || s.openSnapshots > 0:
			t.histories[i] = internHistory(&h)
		default:
			*own = h
		}
	}
}

// applyWindowEnd adds the completed window's mean load to each node's history. It deletes the
// histories of removed nodes and dropped tables.
func (s *Store) applyWindowEnd(r *peerpb.LoadRecord, w *peerpb.WindowEnd) {
	registered, emptied := nodeIDSet(w.GetNodeIds()), nodeIDSet(w.GetEmptiedNodeIds())
	end := r.GetEnd()
	s.mu.Lock()
	defer s.mu.Unlock()
	measured := s.nodeLoadsFromRecord(end, w)
	// anyHistory is true if any node has a history. anyDiscarded is true if a node with a history
	// was removed or emptied in this window.
	short, anyHistory, anyDiscarded := measured != nil, false, false
	for id, n := range s.nodes {
		anyHistory = anyHistory || n.history.HasObservations()
		anyDiscarded = anyDiscarded || n.history.HasObservations() && (emptied[id] || !registered[id])
	}
	for id, n := range s.nodes {
		if !registered[id] {
			delete(s.nodes, id)
		} else if n.lastWindowRecord < r.GetNumber() {
			mean, known := measured[id]
			if !short {
				mean, known = n.meanBetween(end-load.Window, end)
			}
			if anyDiscarded && known && n.history.samples < load.Samples {
				n.history = sampledHistory{} // a new node may have taken over the discarded load
			}
			n.endWindow(end, emptied[id], anyHistory && !anyDiscarded, mean, known)
			n.lastWindowRecord = r.GetNumber()
		}
	}
	s.lastWindowEnd, s.stale = end, false
	if s.hasGap {
		s.hasGap = false
		return // delete nothing: absent tables may be in the missed records
	}
	// A table without data for this window was dropped, so delete its history, unless a full sync
	// delivered a newer version. Using != rather than < also catches future timestamps from a
	// skewed clock.
	for id, t := range s.tables {
		if t.lastWindowEnd != end && t.lastRecord < r.GetNumber() {
			delete(s.tables, id)
			s.sortedIDs = nil
		}
	}
	maps.DeleteFunc(s.busyRegions, func(_ metasrv.RegionID, b *busyRegionHistory) bool {
		return (b.LastMinute < end-load.Window || b.LastMinute > end) && b.LastRecord < r.GetNumber()
	})
}

// nodeLoadsFromRecord returns the node loads carried in w, or nil if there are none. Only windows
// shorter than load.Window carry them. It creates missing node histories. s.mu must be held.
func (s *Store) nodeLoadsFromRecord(end int64, w *peerpb.WindowEnd) map[metasrv.NodeID]load.Load {
	loads := w.GetNodeLoads()
	if len(loads) == 0 {
		return nil
	}
	all := make(map[metasrv.NodeID]load.Load, len(w.GetNodeIds()))
	for i, id := range w.GetNodeIds() {
		if 2*i+1 >= len(loads) || loads[2*i] == unknownLoad {
			continue
		}
		id := metasrv.NodeID(id)
		all[id] = load.Load{Read: loads[2*i], Write: loads[2*i+1]}
		if s.nodes[id] == nil {
			s.nodes[id] = &nodeHistory{since: end}
		}
	}
	return all
}

func nodeIDSet(ids []uint64) map[metasrv.NodeID]bool {
	set := make(map[metasrv.NodeID]bool, len(ids))
	for _, id := range ids {
		set[metasrv.NodeID(id)] = true
	}
	return set
}

package heartbeat

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/succession"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// maxStoredWatermarks limits the watermarks of one node, so that they fit into one command.
const maxStoredWatermarks = 50_000

// diskHistory is the state by which a node's watermarks are stored and loaded. The node's mutex
// guards it.
type diskHistory struct {
	// reportsLogs is true if the process must report its logs, because it writes without a lease.
	reportsLogs bool
	restored    restoredStorage
	// loadedFor is the last process for which the stored watermarks were loaded.
	loadedFor metasrv.Incarnation
	// checkedAt is when the watermarks were last compared with the stored ones. It is zero if
	// that is urgent. For example, a disk can only be rolled back while its node is away.
	checkedAt time.Time
}

// recordDisk records what a heartbeat says about the node's disk. ns.mu is held.
func (ns *nodeState) recordDisk(req *metasrvpb.HeartbeatRequest) {
	ns.disk.reportsLogs = req.GetLeaseFreeWrites()
	if ns.disk.restored.record(req, ns.incarnation) {
		ns.disk.checkedAt = time.Time{}
	}
}

func encodeWatermark(replica metasrv.ReplicaID, w succession.Watermark) *storagepb.Watermark {
	p, rolledBack := w.State()
	return &storagepb.Watermark{
		ReplicaId: uint64(replica), LeaderEpoch: p.Epoch, LogEpoch: p.Log.Epoch, LogSequence: p.Log.Sequence,
		Leads: p.Leads, HasRows: p.HasRows, RolledBack: rolledBack,
	}
}

func decodeWatermark(w *storagepb.Watermark) succession.Watermark {
	log := succession.LogPosition{Epoch: w.LogEpoch, Sequence: w.LogSequence}
	return succession.NewWatermark(succession.Progress{Epoch: w.LeaderEpoch, Leads: w.Leads, Log: log, HasRows: w.HasRows}, w.RolledBack)
}

// addMissing adds the stored watermarks of the replicas that m lacks.
func (m replicaWatermarks) addMissing(stored *storagepb.WatermarksRecord) {
	for _, w := range stored.Replicas {
		if _, known := m[metasrv.ReplicaID(w.ReplicaId)]; !known {
			m[metasrv.ReplicaID(w.ReplicaId)] = decodeWatermark(w)
		}
	}
}

// loadWatermarks loads the stored watermarks, unless this process has reached them. It must be
// called before the first heartbeat of the stream is recorded.
func (s *stream) loadWatermarks(viewer state.Viewer) error {
	ns := s.node
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if ns.disk.loadedFor >= s.incarnation || ns.stream != s {
		return nil
	}
	view := viewer.View()
	ns.disk.restored.beginProcess(view)
	if watermarksIncarnation(view, s.id) != uint64(s.incarnation) {
		stored, err := readWatermarks(view, s.id)
		if err != nil {
			return err
		}
		if ns.watermarks.addMissing(stored); ns.group.watermark == nil && stored.Group != nil {
			ns.group.watermark = new(decodeWatermark(stored.Group))
		}
	}
	ns.disk.loadedFor, ns.disk.checkedAt = s.incarnation, time.Time{}
	return nil
}

// ChangedWatermarks returns the command that stores the latest log positions of datanodes, or
// nil. It takes the nodes in turn until it has examined limit replicas, and returns their number.
func (t *Tracker) ChangedWatermarks(v state.View, limit int) (cmd *storagepb.StoreWatermarks, examined int, err error) {
	if v.ClusterVersion() < watermarksMinVersion {
		return nil, 0, nil
	}
	var changed []*storagepb.WatermarksRecord
	for _, id := range t.nodes.byWatermarkAge() {
		if examined >= limit {
			break
		}
		ns := t.nodes.get(id)
		if ns == nil || EncodedNode(v, id) == nil {
			continue
		}
		stored, err := readWatermarks(v, id)
		if err != nil {
			return nil, 0, err
		}
		next, replicas := ns.watermarksRecord(stored)
		next.NodeId, examined = uint64(id), examined+replicas
		if bothEmpty := hasNoWatermarks(next) && hasNoWatermarks(stored); !bothEmpty && !proto.Equal(next, stored) {
			changed = append(changed, next)
		}
	}
	if len(changed) == 0 {
		return nil, examined, nil
	}
	return &storagepb.StoreWatermarks{Nodes: changed}, examined, nil
}

// byWatermarkAge returns the datanodes that have connected, sorted by diskHistory.checkedAt.
func (t *nodeTable) byWatermarkAge() []metasrv.NodeID {
	checkedAt := map[metasrv.NodeID]time.Time{}
	for id, ns := range t.all {
		ns.mu.Lock()
		if !ns.frontend && ns.disk.loadedFor != 0 {
			checkedAt[id] = ns.disk.checkedAt
		}
		ns.mu.Unlock()
	}
	return slices.SortedFunc(maps.Keys(checkedAt), func(a, b metasrv.NodeID) int { return checkedAt[a].Compare(checkedAt[b]) })
}

// watermarksRecord returns the record that is to replace stored, and the number of replicas that
// it has examined.
func (ns *nodeState) watermarksRecord(stored *storagepb.WatermarksRecord) (*storagepb.WatermarksRecord, int) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	next := &storagepb.WatermarksRecord{Group: stored.Group, Incarnation: stored.Incarnation}
	next.RestoredStorage = cmp.Or(stored.RestoredStorage, ns.disk.restored.compared)
	if w := ns.group.reachedWatermark(); w != nil {
		next.Group = encodeWatermark(0, *w)
	} else if ns.group.reported && ns.group.Epoch != 0 {
		next.Group = nil
	}
	reached := ns.reachedWatermarks()
	reached.addMissing(stored)
	ns.forgetWatermarks(reached)
	if len(ns.watermarks) > 0 || ns.group.watermark != nil {
		next.Incarnation = 0
	} else if ns.disk.loadedFor == ns.incarnation {
		next.Incarnation = uint64(ns.incarnation)
	}
	ids := slices.Sorted(maps.Keys(reached))
	for _, id := range ids[max(0, len(ids)-maxStoredWatermarks):] {
		next.Replicas = append(next.Replicas, encodeWatermark(id, reached[id]))
	}
	ns.disk.checkedAt = time.Now()
	return next, max(1, len(ids), len(ns.reports))
}

// forgetWatermarks removes the replicas that the node neither has nor should have, from reached
// and from ns.watermarks. Only a finished comparison shows which they are. ns.mu is held.
func (ns *nodeState) forgetWatermarks(reached replicaWatermarks) {
	if ns.inventory.listedAt.IsZero() || ns.compareAll {
		return
	}
	for table := range ns.dirty {
		if ns.differences[table] == nil { // otherwise it may be dirty after each heartbeat
			return
		}
	}
	wanted := make(map[metasrv.ReplicaID]bool, len(ns.reports))
	for _, r := range ns.reports {
		_, pending := ns.watermarks[r.Replica]
		wanted[r.Replica] = pending || r.LeaderEpoch == 0 || r.LogSequence > 0 // a new leader may empty a log
	}
	for _, d := range ns.differences {
		for _, a := range d.absent {
			wanted[a.Replica] = true
		}
	}
	for id := range reached {
		if !wanted[id] {
			delete(reached, id)
			delete(ns.watermarks, id)
		}
	}
}

// LongestLogs returns how many log entries each replica of a node is known to have had.
func (t *Tracker) LongestLogs(v state.View, node metasrv.NodeID) (map[metasrv.ReplicaID]uint64, error) {
	stored, err := readWatermarks(v, node)
	if err != nil {
		return nil, err
	}
	reached := replicaWatermarks{}
	if ns := t.nodes.get(node); ns != nil {
		ns.mu.Lock()
		reached = ns.reachedWatermarks()
		ns.mu.Unlock()
	}
	reached.addMissing(stored)
	lengths := make(map[metasrv.ReplicaID]uint64, len(reached))
	for id, w := range reached {
		p, _ := w.State()
		lengths[id] = p.Log.Sequence
	}
	return lengths, nil
}

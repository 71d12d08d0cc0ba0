package heartbeat

import (
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/reconcile"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	"github.com/metasrv/metasrv/heartbeat/succession"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// ChangedWatermarks returns the command that stores the latest log positions of datanodes, or
// nil. It takes the nodes in turn until it has examined limit replicas, and returns their number.
func (t *Tracker) ChangedWatermarks(v state.View, limit int) (cmd *storagepb.StoreWatermarks, examined int, err error) {
	if v.ClusterVersion() < registry.WatermarksMinVersion {
		return nil, 0, nil
	}
	var changed []*storagepb.WatermarksRecord
	for _, id := range t.nodes.ByWatermarkAge() {
		if examined >= limit {
			break
		}
		ns := t.nodes.Get(id)
		if ns == nil || EncodedNode(v, id) == nil {
			continue
		}
		stored, err := registry.ReadWatermarks(v, id)
		if err != nil {
			return nil, 0, err
		}
		ns.Lock()
		next, replicas := ns.Comparison.WatermarksRecord(stored, ns.Incarnation)
		ns.Unlock()
		next.NodeId, examined = uint64(id), examined+replicas
		if bothEmpty := registry.HasNoWatermarks(next) && registry.HasNoWatermarks(stored); !bothEmpty && !proto.Equal(next, stored) {
			changed = append(changed, next)
		}
	}
	if len(changed) == 0 {
		return nil, examined, nil
	}
	return &storagepb.StoreWatermarks{Nodes: changed}, examined, nil
}

// LongestLogs returns how many log entries each replica of a node is known to have had.
func (t *Tracker) LongestLogs(v state.View, node metasrv.NodeID) (map[metasrv.ReplicaID]uint64, error) {
	ends, err := t.LogEnds(v, node)
	if err != nil {
		return nil, err
	}
	lengths := make(map[metasrv.ReplicaID]uint64, len(ends))
	for id, end := range ends {
		lengths[id] = end.Sequence
	}
	return lengths, nil
}

// LogEnds returns the newest log that each replica of a node is known to have had. It omits empty
// logs.
func (t *Tracker) LogEnds(v state.View, node metasrv.NodeID) (map[metasrv.ReplicaID]succession.LogPosition, error) {
	stored, err := registry.ReadWatermarks(v, node)
	if err != nil {
		return nil, err
	}
	reached := reconcile.ReplicaWatermarks{}
	if ns := t.nodes.Get(node); ns != nil {
		ns.Lock()
		reached = ns.Comparison.ReachedWatermarks()
		ns.Unlock()
	}
	reached.AddMissing(stored)
	ends := make(map[metasrv.ReplicaID]succession.LogPosition, len(reached))
	for id, w := range reached {
		p, _ := w.State()
		ends[id] = p.Log
	}
	return ends, nil
}

// checkRestoredStorage refuses a new process if the restore has compared a different copy of its
// data folder. Region leaders would overwrite any rows that only this copy has (rule 30).
func (t *Tracker) checkRestoredStorage(v state.View, req *metasrvpb.HeartbeatRequest) error {
	if req.StorageIncarnation == nil || state.RestoredAt(v) == 0 {
		return nil
	}
	id := metasrv.NodeID(req.GetPeer().GetId())
	stored, err := registry.ReadWatermarks(v, id)
	if err != nil {
		return err
	}
	compared := stored.RestoredStorage
	if ns := t.nodes.Get(id); ns != nil && compared == nil {
		ns.Lock()
		compared = ns.Comparison.ComparedStorage()
		ns.Unlock()
	}
	if compared.GetStorageUuid() != req.GetNode().GetStorageUuid() || req.GetStorageIncarnation() >= compared.GetIncarnation() {
		return nil
	}
	return metasrv.ErrStaleIncarnation.With("node %d has run on another copy of this data folder since metasrv was restored, "+
		"so rows that only this copy has would be deleted. Start the node on the other copy, or on an empty folder. "+
		"To go on with this copy, stop all datanodes, put the wanted disks on all of them, and restore metasrv again. "+
		"The rows that were written since the last restore then stay on the other copies", id)
}

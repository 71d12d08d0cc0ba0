package reconcile

import (
	"cmp"
	"slices"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// restoredStorage finds the copy of a node's data folder that the last restore has compared. The
// node's mutex guards it.
type restoredStorage struct {
	// compared is nil until a folder from before the restore has stored an incarnation.
	compared *storagepb.RestoredStorage
	// A replica below both numbers predates the restore. Both are 0 if there was no restore.
	firstReplicaID, firstConfVersion uint64
	// uuid is the folder of the current process. isEarlier is true if it has had such a replica.
	uuid      string
	isEarlier bool
}

func (s *restoredStorage) beginProcess(v state.View) {
	s.firstReplicaID, s.firstConfVersion, s.isEarlier = state.IDRate.MinAfterRestore(v), state.VersionRate.MinAfterRestore(v), false
}

// record reads a heartbeat of the given process, and reports whether it has set s.compared.
func (s *restoredStorage) record(req *metasrvpb.HeartbeatRequest, process metasrv.Incarnation) bool {
	if s.compared != nil || s.firstReplicaID == 0 {
		return false
	}
	s.uuid = cmp.Or(req.GetNode().GetStorageUuid(), s.uuid)
	s.isEarlier = s.isEarlier || slices.ContainsFunc(req.GetRegionStats(), func(r *metasrvpb.RegionStat) bool {
		return r.GetReplicaId() < s.firstReplicaID && r.GetConfVersion() < s.firstConfVersion && r.GetLeaderEpoch() != 0
	})
	if s.isEarlier && req.GetStorageIncarnation() == uint64(process) {
		s.compared = &storagepb.RestoredStorage{StorageUuid: s.uuid, Incarnation: uint64(process)}
	}
	return s.compared != nil
}

// ComparedStorage returns the copy of the data folder that the last restore has compared, or nil.
func (c *Node) ComparedStorage() *storagepb.RestoredStorage {
	return c.disk.restored.compared
}

package observed

import (
	"cmp"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

// remedyStep is an operator action that fixes unhealthy regions, such as starting a node. One
// action may fix many regions.
type remedyStep struct {
	kind metasrvpb.RegionStep
	// node is the datanode to act on. It is 0 if the action concerns no particular node, so that
	// all its regions are counted together.
	node    uint64
	storage string
}

// remedyKindsByEffort lists all kinds of operator actions, easiest first.
var remedyKindsByEffort = []metasrvpb.RegionStep{
	metasrvpb.RegionStep_REGION_STEP_COMPARE_REPLICAS,
	metasrvpb.RegionStep_REGION_STEP_AWAIT_NODE,
	metasrvpb.RegionStep_REGION_STEP_START_NODE,
	metasrvpb.RegionStep_REGION_STEP_START_STORE_NODE,
	metasrvpb.RegionStep_REGION_STEP_FIX_STORE,
	metasrvpb.RegionStep_REGION_STEP_REPAIR_ZONE_LINK,
	metasrvpb.RegionStep_REGION_STEP_FIX_NODE,
	metasrvpb.RegionStep_REGION_STEP_RETURN_STORAGE,
	metasrvpb.RegionStep_REGION_STEP_MEND_DISK,
	metasrvpb.RegionStep_REGION_STEP_ADD_REPLICA,
	metasrvpb.RegionStep_REGION_STEP_MOVE_REPLICA,
	metasrvpb.RegionStep_REGION_STEP_RESTORE_TABLE,
	metasrvpb.RegionStep_REGION_STEP_RESUME_FAILOVER,
}

// compare orders steps: easier ones first, then by node and storage.
func (s remedyStep) compare(other remedyStep) int {
	return cmp.Or(
		cmp.Compare(slices.Index(remedyKindsByEffort, s.kind), slices.Index(remedyKindsByEffort, other.kind)),
		cmp.Compare(s.node, other.node), strings.Compare(s.storage, other.storage),
	)
}

// remedies maps each operator action to the number of regions that it would help.
type remedies map[remedyStep]*remedyCount

type remedyCount struct {
	regions uint64
	// exampleRegion is the id of one affected region.
	exampleRegion uint64
}

func (m remedies) add(region *storagepb.RegionRecord, s remedyStep) {
	h := m[s]
	if h == nil {
		h = &remedyCount{exampleRegion: region.GetRegionId()}
		m[s] = h
	}
	h.regions++
}

// Best returns the operator action that helps the most regions, or nil if m is empty. Ties go to
// the easier action, and then to the lowest node id.
func (m remedies) Best() *metasrvpb.RegionRemedy {
	var best remedyStep
	bestCount := &remedyCount{}
	for s, h := range m {
		if h.regions > bestCount.regions || h.regions == bestCount.regions && s.compare(best) < 0 {
			best, bestCount = s, h
		}
	}
	if bestCount.regions == 0 {
		return nil
	}
	return &metasrvpb.RegionRemedy{Step: best.kind, Regions: bestCount.regions, RegionId: bestCount.exampleRegion, NodeId: best.node, StorageUuid: best.storage}
}

// NodesToStart returns the datanodes whose start would help a region, in ascending order.
func (m remedies) NodesToStart() (nodes []metasrv.NodeID) {
	for s := range m {
		if s.kind == metasrvpb.RegionStep_REGION_STEP_START_NODE {
			nodes = append(nodes, metasrv.NodeID(s.node))
		}
	}
	slices.Sort(nodes)
	return nodes
}

// addRecoverySteps adds to m each operator action that would by itself make region writable again.
// If there is none, it adds fallback.
func (u *RegionHealthCounter) addRecoverySteps(m remedies, region *storagepb.RegionRecord, fallback metasrvpb.RegionStep) {
	found := false
	for _, r := range region.GetReplicas() {
		if !r.GetInSync() {
			continue
		}
		s := u.remedyFor(region, r)
		if u.condition(r) == router.Absent {
			// The replica may still exist, because a node with a full disk reports no replicas. So
			// suggest fixing the disk.
			s = remedyStep{kind: metasrvpb.RegionStep_REGION_STEP_MEND_DISK, node: r.GetNodeId()}
		}
		switch s.kind {
		case metasrvpb.RegionStep_REGION_STEP_START_NODE, metasrvpb.RegionStep_REGION_STEP_RETURN_STORAGE, metasrvpb.RegionStep_REGION_STEP_MEND_DISK,
			metasrvpb.RegionStep_REGION_STEP_AWAIT_NODE, metasrvpb.RegionStep_REGION_STEP_FIX_NODE:
			m.add(region, s)
			found = true
		}
	}
	if !found {
		m.add(region, remedyStep{kind: fallback})
	}
}

// addReplicationSteps adds to m the operator actions that would give an under-replicated region
// more healthy replicas.
func (u *RegionHealthCounter) addReplicationSteps(m remedies, region *storagepb.RegionRecord, wanted int) {
	for _, r := range region.GetReplicas() {
		if (!r.CountsAsInSync() || !u.canLead(region, r)) && !u.cluster.IsBlocked(r) {
			m.add(region, u.remedyFor(region, r))
		}
	}
	if len(region.GetReplicas()) < wanted {
		m.add(region, remedyStep{kind: metasrvpb.RegionStep_REGION_STEP_ADD_REPLICA})
	}
}

// remedyFor returns the operator action that fixes the out-of-sync or unavailable replica r.
func (u *RegionHealthCounter) remedyFor(region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) remedyStep {
	s := remedyStep{node: r.GetNodeId()}
	if u.cluster.Damage(r) != "" && u.condition(r) == router.Reachable { // it will never catch up
		return remedyStep{kind: metasrvpb.RegionStep_REGION_STEP_ADD_REPLICA}
	}
	// A flapping node needs no start, and its follower no time to catch up.
	flaps := u.cluster.verdict.HasStalledWrites(metasrv.NodeID(r.GetNodeId()))
	if flaps && slices.Contains([]router.Condition{router.Reachable, router.Silent, router.Failed}, u.condition(r)) {
		return remedyStep{kind: metasrvpb.RegionStep_REGION_STEP_FIX_NODE, node: r.GetNodeId()}
	}
	// A follower can't catch up with a faulty leader.
	if f := cmp.Or(u.cluster.Fault(region, r), u.cluster.LeaderFault(region)); f.Cause != 0 && u.condition(r) == router.Reachable {
		return remedyStep{kind: metasrvpb.RegionStep_REGION_STEP_FIX_NODE, node: uint64(f.Node)}
	}
	if u.cluster.IsSeparated(region, r) && u.condition(r) == router.Reachable {
		return remedyStep{kind: metasrvpb.RegionStep_REGION_STEP_REPAIR_ZONE_LINK}
	}
	switch u.condition(r) {
	case router.Silent, router.Failed, router.Down, router.UnleasedSilent, router.GroupSilent:
		s.kind = metasrvpb.RegionStep_REGION_STEP_START_NODE
		if u.cluster.OmitsReplicaReport(r.GetNodeId()) {
			s.kind = metasrvpb.RegionStep_REGION_STEP_MEND_DISK
		}
	case router.Opening:
		s.kind = metasrvpb.RegionStep_REGION_STEP_AWAIT_NODE
		if u.cluster.instructionError(r) != "" {
			s.kind = metasrvpb.RegionStep_REGION_STEP_MEND_DISK
		}
	case router.Unable:
		s.kind = metasrvpb.RegionStep_REGION_STEP_MEND_DISK
		if !u.cluster.HasFullDisk(s.node) && u.cluster.Unable[metasrv.ReplicaID(r.GetReplicaId())].Refusal == "" {
			s.kind = metasrvpb.RegionStep_REGION_STEP_AWAIT_NODE // the promotion is only late
		}
	case router.SetBack:
		s.kind = metasrvpb.RegionStep_REGION_STEP_RETURN_STORAGE
	case router.OtherStorage:
		if s.storage = u.cluster.EarlierStorage(r); s.storage != "" {
			s.kind = metasrvpb.RegionStep_REGION_STEP_RETURN_STORAGE
			return s
		}
		return remedyStep{kind: metasrvpb.RegionStep_REGION_STEP_ADD_REPLICA}
	case router.Absent, router.Removed:
		return remedyStep{kind: metasrvpb.RegionStep_REGION_STEP_ADD_REPLICA}
	case router.Reachable, router.Unleased:
		s.kind = metasrvpb.RegionStep_REGION_STEP_MOVE_REPLICA
		if t := u.cluster.Tracker; t != nil && t.IsStopping(metasrv.NodeID(s.node)) {
			s.kind = metasrvpb.RegionStep_REGION_STEP_START_NODE
		}
	}
	return s
}

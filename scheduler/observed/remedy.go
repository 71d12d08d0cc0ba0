package observed

import (
	"cmp"
	"slices"
	"strings"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

// step is something that an operator can do for regions with a problem. One step may help many
// regions.
type step struct {
	kind metasrvpb.RegionStep
	// node is 0 for steps that are not about a datanode. For them, only the number of regions
	// counts.
	node    uint64
	storage string
}

// steps has all steps, the easiest first.
var steps = []metasrvpb.RegionStep{
	metasrvpb.RegionStep_REGION_STEP_COMPARE_REPLICAS,
	metasrvpb.RegionStep_REGION_STEP_AWAIT_NODE,
	metasrvpb.RegionStep_REGION_STEP_START_NODE,
	metasrvpb.RegionStep_REGION_STEP_RETURN_STORAGE,
	metasrvpb.RegionStep_REGION_STEP_MEND_DISK,
	metasrvpb.RegionStep_REGION_STEP_ADD_REPLICA,
	metasrvpb.RegionStep_REGION_STEP_MOVE_REPLICA,
	metasrvpb.RegionStep_REGION_STEP_RESTORE_TABLE,
	metasrvpb.RegionStep_REGION_STEP_RESUME_FAILOVER,
}

// compare orders steps: easier ones first, then by node and storage.
func (s step) compare(other step) int {
	return cmp.Or(
		cmp.Compare(slices.Index(steps, s.kind), slices.Index(steps, other.kind)),
		cmp.Compare(s.node, other.node), strings.Compare(s.storage, other.storage),
	)
}

// remedies counts the regions that each step helps.
type remedies map[step]*remedyCount

type remedyCount struct {
	regions uint64
	// example is one of the regions.
	example uint64
}

func (m remedies) add(region *storagepb.RegionRecord, s step) {
	h := m[s]
	if h == nil {
		h = &remedyCount{example: region.GetRegionId()}
		m[s] = h
	}
	h.regions++
}

// Best returns the step that helps most regions, or nil if there are no regions. Ties go to the
// easier step, and then to the lowest node id.
func (m remedies) Best() *metasrvpb.RegionRemedy {
	var best step
	bestCount := &remedyCount{}
	for s, h := range m {
		if h.regions > bestCount.regions || h.regions == bestCount.regions && s.compare(best) < 0 {
			best, bestCount = s, h
		}
	}
	if bestCount.regions == 0 {
		return nil
	}
	return &metasrvpb.RegionRemedy{Step: best.kind, Regions: bestCount.regions, RegionId: bestCount.example, NodeId: best.node, StorageUuid: best.storage}
}

// addRecoverySteps adds the steps after which a region can be written again. One of them is enough.
// If there is no such step, it adds the step fallback.
func (u *Unserved) addRecoverySteps(m remedies, region *storagepb.RegionRecord, fallback metasrvpb.RegionStep) {
	found := false
	for _, r := range region.GetReplicas() {
		if !r.GetInSync() {
			continue
		}
		s := u.stepFor(r)
		if u.condition(r) == router.Absent {
			// A node with a full disk reports no replicas, although it has them.
			s = step{kind: metasrvpb.RegionStep_REGION_STEP_MEND_DISK, node: r.GetNodeId()}
		}
		switch s.kind {
		case metasrvpb.RegionStep_REGION_STEP_START_NODE, metasrvpb.RegionStep_REGION_STEP_RETURN_STORAGE, metasrvpb.RegionStep_REGION_STEP_MEND_DISK,
			metasrvpb.RegionStep_REGION_STEP_AWAIT_NODE:
			m.add(region, s)
			found = true
		}
	}
	if !found {
		m.add(region, step{kind: fallback})
	}
}

// addReplicationSteps adds the steps after which a region has more complete replicas.
func (u *Unserved) addReplicationSteps(m remedies, region *storagepb.RegionRecord, wanted int) {
	for _, r := range region.GetReplicas() {
		if !r.GetInSync() || !u.serves(r) {
			m.add(region, u.stepFor(r))
		}
	}
	if len(region.GetReplicas()) < wanted {
		m.add(region, step{kind: metasrvpb.RegionStep_REGION_STEP_ADD_REPLICA})
	}
}

// stepFor returns what to do for a replica that is not complete, or can't serve.
func (u *Unserved) stepFor(r *storagepb.ReplicaRecord) step {
	s := step{node: r.GetNodeId()}
	switch u.condition(r) {
	case router.Silent, router.Failed, router.Down, router.UnleasedSilent, router.GroupSilent:
		s.kind = metasrvpb.RegionStep_REGION_STEP_START_NODE
		if u.cluster.IsUnreporting(r.GetNodeId()) {
			s.kind = metasrvpb.RegionStep_REGION_STEP_MEND_DISK
		}
	case router.Opening:
		s.kind = metasrvpb.RegionStep_REGION_STEP_AWAIT_NODE
		if u.cluster.refusal(r) != "" {
			s.kind = metasrvpb.RegionStep_REGION_STEP_MEND_DISK
		}
	case router.Unable:
		s.kind = metasrvpb.RegionStep_REGION_STEP_MEND_DISK
	case router.SetBack:
		s.kind = metasrvpb.RegionStep_REGION_STEP_RETURN_STORAGE
	case router.OtherStorage:
		if s.storage = u.cluster.EarlierStorage(r); s.storage != "" {
			s.kind = metasrvpb.RegionStep_REGION_STEP_RETURN_STORAGE
			return s
		}
		return step{kind: metasrvpb.RegionStep_REGION_STEP_ADD_REPLICA}
	case router.Absent, router.Removed:
		return step{kind: metasrvpb.RegionStep_REGION_STEP_ADD_REPLICA}
	case router.Reachable, router.Unleased:
		s.kind = metasrvpb.RegionStep_REGION_STEP_MOVE_REPLICA
	}
	return s
}

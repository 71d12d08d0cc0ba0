package monitor

import (
	"context"
	"slices"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/member"
)

// maxCheckedTakeovers limits the takeovers that one status checks, because each check reads routes.
const maxCheckedTakeovers = 8

// readRefusals reads the refused processes, and the takeovers whose first process wants its id back
// or still has replicas. It needs s.nodes.
func (m *Monitor) readRefusals(ctx context.Context, s *snapshot, t *member.Term) {
	s.refusals = t.Tracker.Refusals(s.now)
	changed := s.nodesWhere(func(n heartbeat.NodeStatus) bool { return len(n.Record.GetEarlierStorages()) > 0 })
	if len(changed) == 0 {
		return
	}
	index, err := t.Placed.Index(ctx)
	if err != nil {
		return // ClusterStats reports the error
	}
	for _, n := range changed {
		for _, storage := range n.Record.GetEarlierStorages() {
			if len(s.takeovers) == maxCheckedTakeovers {
				return
			}
			if takeover, found := m.findTakeover(ctx, index, n, storage, s.refusals); found {
				s.takeovers = append(s.takeovers, takeover)
			}
		}
	}
}

// findTakeover returns the takeover that has displaced an earlier storage of n, if it still
// matters.
func (m *Monitor) findTakeover(
	ctx context.Context, index *observed.Index, n heartbeat.NodeStatus, storage *storagepb.StorageRecord, refusals []heartbeat.Refusal,
) (_ health.Takeover, found bool) {
	first := health.Contender{Addr: storage.GetAddr()}
	second := health.Contender{Addr: n.Record.GetPeer().GetAddr(), Runs: n.Connected && n.State != metasrvpb.NodeState_NODE_STATE_DOWN}
	i := slices.IndexFunc(refusals, func(r heartbeat.Refusal) bool {
		return r.Node == n.ID && r.DisplacedStorage != "" && r.DisplacedStorage == storage.GetUuid()
	})
	if i >= 0 {
		first.Addr = refusals[i].Addr
		first.Runs = refusals[i].Waits
	} else if first.Addr == "" || first.Addr == second.Addr || !index.HasReplicasOnStorage(n.ID, storage.GetGeneration()) {
		return health.Takeover{}, false
	}
	var err error
	first.LastReplica, err = m.lastReplicas.find(ctx, index, folder{n.ID, storage.GetGeneration()})
	if err == nil {
		second.LastReplica, err = m.lastReplicas.find(ctx, index, folder{n.ID, n.Record.GetStorageGeneration()})
	}
	return health.Takeover{Node: n.ID, First: first, Second: second}, err == nil // ClusterStats reports the error
}

// takeoverFindings returns a problem or a notice for each takeover.
func takeoverFindings(s *snapshot) (findings []health.Problem) {
	for _, t := range s.takeovers {
		findings = append(findings, health.NodeTakenOver(t))
	}
	return findings
}

func takeoverProblems(s *snapshot) []health.Problem {
	problems, _ := health.SplitNotices(takeoverFindings(s))
	return problems
}

// refusalNotices names the harmless takeovers, and the refused processes that no takeover names.
func refusalNotices(s *snapshot) []health.Problem {
	_, notices := health.SplitNotices(takeoverFindings(s))
	var duplicates, others []health.RefusedNode
	for _, r := range s.refusals {
		node := health.RefusedNode{ID: r.Node, Addr: r.Addr, Reason: r.Reason}
		switch {
		case slices.ContainsFunc(s.takeovers, func(t health.Takeover) bool { return t.Node == r.Node && t.First.Addr == r.Addr }):
		case r.IsDuplicate:
			duplicates = append(duplicates, node)
		default:
			others = append(others, node)
		}
	}
	if len(duplicates) > 0 {
		notices = append(notices, health.NodesDuplicated(duplicates))
	}
	if len(others) > 0 {
		notices = append(notices, health.NodesRefused(others))
	}
	return notices
}

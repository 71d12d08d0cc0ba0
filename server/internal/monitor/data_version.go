package monitor

import (
	"slices"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// storeVersionCauses returns one cause if the regions of a shared store wait for a datanode
// that supports their data version.
func storeVersionCauses(c *observed.Cluster, nodes []heartbeat.NodeStatus, counts observed.Counts) []health.Problem {
	for _, n := range nodes {
		store := heartbeat.CohortOf(n.Record.GetInfo()).Store
		if !n.LacksDataVersion || n.State != metasrvpb.NodeState_NODE_STATE_LIVE || c.MissingDataVersion(store) == 0 {
			continue
		}
		ownsRegions := func(owner heartbeat.NodeStatus) bool {
			return owner.Record.GetInfo().GetSharedStoreId() == uint64(store) && counts[uint64(owner.ID)].Replicas > 0
		}
		if slices.ContainsFunc(nodes, ownsRegions) {
			return []health.Problem{health.StoreLacksDataVersion(store, n.ID, n.CohortVersion)}
		}
	}
	return nil
}

// dataVersionNotices returns one notice if any live datanode lacks the data version of its cohort.
// Drained nodes don't count, because they get no replicas anyway.
func dataVersionNotices(nodes []heartbeat.NodeStatus) []health.Problem {
	var lacking []heartbeat.NodeStatus
	for _, n := range nodes {
		if n.LacksDataVersion && n.State == metasrvpb.NodeState_NODE_STATE_LIVE && n.Record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED {
			lacking = append(lacking, n)
		}
	}
	if len(lacking) == 0 {
		return nil
	}
	first := lacking[0]
	cohort := heartbeat.CohortOf(first.Record.GetInfo())
	var build string
	if i := slices.IndexFunc(nodes, func(n heartbeat.NodeStatus) bool {
		info := n.Record.GetInfo()
		isOtherBuild := info.GetBuild() != "" && info.GetBuild() != first.Record.GetInfo().GetBuild()
		return n.DataVersions.Contains(first.CohortVersion) && isOtherBuild && heartbeat.CohortOf(info) == cohort
	}); i >= 0 {
		build = nodes[i].Record.GetInfo().GetBuild()
	}
	return []health.Problem{health.NodeLacksDataVersion(first.ID, first.DataVersions, first.CohortVersion, build, len(lacking)-1)}
}

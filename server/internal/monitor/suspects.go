package monitor

import (
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/nodehealth"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// servingProblems returns one problem for each cause that keeps running datanodes from serving, and
// one for the failing requests of frontends.
func servingProblems(v state.View, t *heartbeat.Tracker) (problems []health.Problem) {
	c := observed.New(v, t, nil, time.Now())
	byCause := map[nodehealth.Cause][]nodehealth.Finding{}
	for _, f := range t.Suspects().Verdict().Findings {
		if node, err := heartbeat.Node(v, f.Node); err == nil && node.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_DRAINED {
			byCause[f.Cause] = append(byCause[f.Cause], f)
		}
	}
	for _, cause := range slices.Sorted(maps.Keys(byCause)) {
		first := byCause[cause][0]
		problems = append(problems, health.CannotServe(first, byCause[cause][1:], isLastCopy(c, first.Party)))
	}
	if failing := c.FailingRegions(); len(failing) > 0 {
		first := slices.Min(slices.Collect(maps.Keys(failing)))
		problems = append(problems, health.RequestsFail(uint64(len(failing)), failing[first]))
	}
	return problems
}

// isLastCopy reports whether p is a replica without an in-sync peer.
func isLastCopy(c *observed.Cluster, p nodehealth.Party) bool {
	region, _ := c.Region(p.Region) // nil for a whole node
	isPeer := func(r *storagepb.ReplicaRecord) bool { return r.GetInSync() && r.GetReplicaId() != uint64(p.Replica) }
	return region != nil && !slices.ContainsFunc(region.GetReplicas(), isPeer)
}

// servingNotices returns the findings that have no faulty datanode.
func servingNotices(suspects *nodehealth.Registry, now time.Time) (notices []health.Problem) {
	if requests := suspects.CrashingRequests(now); len(requests) > 0 {
		notices = append(notices, health.RequestCrashesNodes(requests))
	}
	if links := suspects.Verdict().FailedLinks; len(links) > 0 {
		notices = append(notices, health.LinksFail(links))
	}
	return notices
}

package monitor

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/server/internal/member"
)

// maxCheckedDrains limits the drains that one status checks, because each check reads routes.
const maxCheckedDrains = 8

// addRepairs adds the progress of repairs to resp, and whether the drain that it suggests can end.
func addRepairs(t *member.Term, resp *metasrvpb.StatsResponse) {
	resp.Repair = t.Moves.RepairProgress()
	r := resp.ShortRemedy
	suggestsDrain := r.GetStep() == metasrvpb.RegionStep_REGION_STEP_START_NODE || r.GetStep() == metasrvpb.RegionStep_REGION_STEP_MEND_DISK
	if suggestsDrain && t.Moves.DrainObstacle(metasrv.NodeID(r.NodeId)) != "" {
		r.DrainBlocked = new(true)
	}
}

// checkDrains removes the advice of drains that can't end from problems, and adds a notice for each
// such drain that runs.
func checkDrains(t *member.Term, problems []health.Problem) []health.Problem {
	for i, p := range problems {
		if node := p.AdvisedDrain(); node != 0 && t.Moves.DrainObstacle(node) != "" {
			problems[i] = p.WithoutDrain()
		}
	}
	nodes, _ := t.Tracker.Nodes(t.View(), time.Now()) // ListNodes reports the error
	nodes = slices.DeleteFunc(nodes, func(n heartbeat.NodeStatus) bool {
		return n.Record.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_DRAINING
	})
	for _, n := range nodes[:min(len(nodes), maxCheckedDrains)] {
		if obstacle := t.Moves.DrainObstacle(n.ID); obstacle != "" {
			problems = append(problems, health.DrainBlocked(n.ID, obstacle))
		}
	}
	return problems
}

// zoneNotices warns if the loss of one zone would stop failover.
func zoneNotices(v state.View, nodes []heartbeat.NodeStatus) []health.Problem {
	var working control.Outage
	for _, n := range nodes {
		if n.Role == metasrvpb.NodeRole_NODE_ROLE_DATANODE && n.Record.GetInfo().GetKeepsLeases() && n.State != metasrvpb.NodeState_NODE_STATE_DOWN {
			working.Add(n, false)
		}
	}
	settings, err := config.Of(v) // GetConfig reports the error
	if zone, count := working.CriticalZone(settings); err == nil && zone != "" {
		return []health.Problem{health.ZoneLossStopsFailover(zone, count, working.Nodes, settings.MaxFailedPercent)}
	}
	return nil
}

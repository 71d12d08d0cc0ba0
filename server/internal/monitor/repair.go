package monitor

import (
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/server/internal/member"
)

// maxCheckedDrains limits the drains that one status checks, because each check reads routes.
const maxCheckedDrains = 8

// addRepairs adds the progress of repairs to resp, and whether its suggested moves have a target.
func addRepairs(t *member.Term, nodes []heartbeat.NodeStatus, resp *metasrvpb.StatsResponse) {
	resp.Repair = t.Moves.RepairProgress()
	for _, r := range []*metasrvpb.RegionRemedy{resp.ShortRemedy, resp.ReadOnlyRemedy} {
		move := health.MoveOf(r)
		if move == (health.Move{}) || !lacksTarget(t, move) {
			continue
		}
		if move.Region == 0 {
			r.DrainBlocked = new(true)
		} else {
			r.NoTarget = new(true)
		}
		if id := drainedNode(nodes); id != 0 {
			r.DrainedNodeId = new(uint64(id))
		}
	}
}

// lacksTarget reports whether the datanodes are known to have no place for the replicas of m.
func lacksTarget(t *member.Term, m health.Move) bool {
	if m.Region == 0 {
		return t.Moves.DrainObstacle(m.From) != ""
	}
	return t.Moves.LacksTarget(m.Region, m.From)
}

// drainedNode returns a working datanode that is drained, or 0.
func drainedNode(nodes []heartbeat.NodeStatus) metasrv.NodeID {
	for _, n := range nodes {
		works := n.State == metasrvpb.NodeState_NODE_STATE_LIVE && n.Fault.Cause == 0 && !n.Stat.GetDiskFull()
		if works && n.Record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_DRAINED {
			return n.ID
		}
	}
	return 0
}

// checkMoves corrects the advice of drains and other moves that have no target. It is no detector,
// because a search for targets is too expensive until a problem has named its move.
func checkMoves(t *member.Term, nodes []heartbeat.NodeStatus, problems []health.Problem) []health.Problem {
	for i, p := range problems {
		if move, ok := p.AdvisedMove(); ok && lacksTarget(t, move) {
			problems[i] = p.WithoutTarget(drainedNode(nodes))
		}
	}
	return problems
}

// drainNotices names the running drains that have no target.
func drainNotices(s *snapshot) (notices []health.Problem) {
	for _, node := range slices.Sorted(maps.Keys(s.drainObstacles)) {
		if obstacle := s.drainObstacles[node]; obstacle != "" {
			notices = append(notices, health.DrainBlocked(node, obstacle))
		}
	}
	return notices
}

// zoneNotices warns if the loss of one zone would stop failover.
func zoneNotices(s *snapshot) []health.Problem {
	var working control.Outage
	for _, n := range s.nodes {
		if n.Role == metasrvpb.NodeRole_NODE_ROLE_DATANODE && n.Record.GetInfo().GetKeepsLeases() && n.State != metasrvpb.NodeState_NODE_STATE_DOWN {
			working.Add(n, false)
		}
	}
	settings, err := config.Of(s.view) // GetConfig reports the error
	if zone, count := working.CriticalZone(settings); err == nil && zone != "" {
		return []health.Problem{health.ZoneLossStopsFailover(zone, count, working.Nodes, settings.MaxFailedPercent)}
	}
	return nil
}

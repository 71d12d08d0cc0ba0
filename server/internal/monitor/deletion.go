package monitor

import (
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// maxClockOffset is how far the clock of a datanode that expires rows may differ unreported.
const maxClockOffset = 5 * time.Minute

// deletionProblems returns one problem for each kind of trouble that datanodes have with deleting.
func deletionProblems(v state.View, t *heartbeat.Tracker, nodes []heartbeat.NodeStatus) (problems []health.Problem) {
	byKind := map[string][]health.Problem{}
	add := func(p health.Problem) { byKind[p.Kind()] = append(byKind[p.Kind()], p) }
	for _, n := range nodes {
		if c := t.LastCopy(v, router.Rules{}, n.ID); c.Region != 0 && router.IsNewerThanRestore(v, c.Report) {
			add(health.NewerThanRestore(n.ID, c.Region))
		} else if c.Region != 0 {
			add(health.LastCopyKept(n.ID, c.Region, c.Successor))
		}
		if n.State == metasrvpb.NodeState_NODE_STATE_DOWN {
			continue
		}
		if n.Stat.GetDiskFull() && n.Record.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_DRAINED {
			add(health.NodeDiskFull(n.ID))
		}
		if n.ClockOffset.Abs() > maxClockOffset && slices.Contains(n.Record.GetInfo().GetAbilities(), metasrvpb.Ability_ABILITY_TTL) {
			add(health.ClockOffset(n.ID, n.ClockOffset))
		}
		if reason := n.Stat.GetExpiryError(); reason != "" {
			add(health.ExpiryFails(n.ID, reason))
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		problems = append(problems, byKind[kind][0].OnMoreNodes(len(byKind[kind])-1))
	}
	return problems
}

// rollbackNotices returns a notice if datanodes have rollback folders.
func rollbackNotices(nodes []heartbeat.NodeStatus) []health.Problem {
	var ids []string
	var total uint64
	for _, n := range nodes {
		if folders := n.Stat.GetRollbacks(); folders > 0 {
			ids, total = append(ids, n.ID.String()), total+uint64(folders)
		}
	}
	if total == 0 {
		return nil
	}
	return []health.Problem{health.RollbackFoldersExist(ids, total)}
}

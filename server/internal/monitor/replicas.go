package monitor

import (
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
)

// damageProblems names the replicas that are damaged, or whose states differ.
func damageProblems(s *snapshot) (problems []health.Problem) {
	repairs := s.settings.RepairAfter > 0
	if len(s.damagedLastCopies) > 0 {
		problems = append(problems, health.LastCopiesDamaged(toDamages(s.damagedLastCopies)))
	}
	if len(s.stranded) > 0 {
		problems = append(problems, health.ReplicasStranded(toDamages(s.stranded)))
	}
	if len(s.damaged) > 0 {
		problems = append(problems, health.ReplicasDamaged(toDamages(s.damaged), repairs))
	}
	var differences []health.Difference
	for _, d := range s.differences {
		differences = append(differences, health.Difference(d))
	}
	if len(differences) > 0 {
		problems = append(problems, health.ReplicasDiffer(differences, repairs))
	}
	return problems
}

func toDamages(replicas []heartbeat.DamagedReplica) (all []health.Damage) {
	for _, d := range replicas {
		all = append(all, health.Damage(d))
	}
	return all
}

// blockedProblems names the regions that serve no request because of blocked replicas.
func blockedProblems(s *snapshot) []health.Problem {
	if len(s.blockedRegions) > 0 {
		return []health.Problem{health.RegionsBlocked(s.blockedRegions)}
	}
	return nil
}

// blockedNotices names the blocked replicas of the other regions.
func blockedNotices(s *snapshot) []health.Problem {
	if len(s.blockedReplicas) > 0 {
		return []health.Problem{health.ReplicasBlocked(s.blockedReplicas)}
	}
	return nil
}

// copyNotices names the replicas that don't catch up with snapshots, and the nodes with a full log
// or a replaced engine.
func copyNotices(s *snapshot) (notices []health.Problem) {
	if len(s.failedCopies) > 0 {
		notices = append(notices, health.CopiesFail(s.failedCopies))
	}
	var full, replaced []metasrv.NodeID
	for _, node := range slices.Sorted(maps.Keys(s.copies)) {
		if s.copies[node].FullLog != "" {
			full = append(full, node)
		}
		if s.copies[node].ReplacedEngine != "" {
			replaced = append(replaced, node)
		}
	}
	if len(full) > 0 {
		notices = append(notices, health.LogIsFull(full[0], s.copies[full[0]].FullLog, len(full)-1))
	}
	if len(replaced) > 0 {
		notices = append(notices, health.EngineWasReplaced(replaced[0], s.copies[replaced[0]].ReplacedEngine, len(replaced)-1))
	}
	return notices
}

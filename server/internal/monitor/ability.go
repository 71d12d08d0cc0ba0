package monitor

import (
	"slices"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
)

// missingAbilityProblem describes the datanodes that lack required abilities, or returns nil.
func (m *Monitor) missingAbilityProblem(nodes []heartbeat.NodeStatus) (problem *health.Problem) {
	others := 0
	for _, n := range slices.Backward(nodes) { // the first node is named
		if missing, replicas := m.member.ReplicaCounter().MissingAbilities(n); missing != 0 {
			problem = new(health.NodeLacksAbilities(n.ID, missing, replicas, others))
			others++
		}
	}
	return problem
}

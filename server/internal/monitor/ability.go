package monitor

import (
	"slices"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// missingAbilityProblem describes the datanodes that lack required abilities, or returns nil.
func (m *Monitor) missingAbilityProblem(nodes []heartbeat.NodeStatus) (problem *metasrvpb.Problem) {
	others := 0
	for _, n := range slices.Backward(nodes) { // the first node is named
		if missing, replicas := m.member.ReplicaCounter().MissingAbilities(n); missing != 0 {
			problem = health.NodeLacksAbilities(n.ID, missing, replicas, others).ToProto(health.KindMissingAbility, "")
			others++
		}
	}
	return problem
}

package monitor

import (
	"time"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/member"
)

// damageProblems names the replicas that are damaged, or whose states differ.
func damageProblems(v state.View, t *member.Term) (problems []health.Problem) {
	c, repairs := observed.New(v, t.Tracker, nil, time.Now()), t.Settings().RepairAfter > 0
	replaceable, lastCopies := c.DamagedReplicas()
	if len(lastCopies) > 0 {
		problems = append(problems, health.LastCopiesDamaged(toDamages(lastCopies)))
	}
	if stranded := t.Tracker.StrandedReplicas(time.Now()); len(stranded) > 0 {
		problems = append(problems, health.ReplicasStranded(toDamages(stranded)))
	}
	if len(replaceable) > 0 {
		problems = append(problems, health.ReplicasDamaged(toDamages(replaceable), repairs))
	}
	var differences []health.Difference
	for _, d := range c.Differences() {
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

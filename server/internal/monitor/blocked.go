package monitor

import (
	"time"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// blockedProblems names the regions that serve no request because of blocked replicas.
func blockedProblems(v state.View, t *heartbeat.Tracker) []health.Problem {
	if regions, _ := observed.New(v, t, nil, time.Now()).BlockedReplicas(); len(regions) > 0 {
		return []health.Problem{health.RegionsBlocked(regions)}
	}
	return nil
}

// blockedNotices names the blocked replicas of the other regions.
func blockedNotices(v state.View, t *heartbeat.Tracker) []health.Problem {
	if _, replicas := observed.New(v, t, nil, time.Now()).BlockedReplicas(); len(replicas) > 0 {
		return []health.Problem{health.ReplicasBlocked(replicas)}
	}
	return nil
}

package monitor

import (
	"time"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// copyNotices names the replicas that don't catch up with snapshots.
func copyNotices(v state.View, t *heartbeat.Tracker) []health.Problem {
	if failed := observed.New(v, t, nil, time.Now()).FailedCopies(); len(failed) > 0 {
		return []health.Problem{health.CopiesFail(failed)}
	}
	return nil
}

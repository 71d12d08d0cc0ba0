package monitor

import (
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/nodehealth"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// copyNotices names the replicas that don't catch up with snapshots, and the nodes with a full log.
func copyNotices(v state.View, t *heartbeat.Tracker) (notices []health.Problem) {
	now := time.Now()
	if failed := observed.New(v, t, nil, now).FailedCopies(); len(failed) > 0 {
		notices = append(notices, health.CopiesFail(failed))
	}
	full := t.Copies(now)
	maps.DeleteFunc(full, func(_ metasrv.NodeID, c *nodehealth.Copies) bool { return c.FullLog == "" })
	if len(full) > 0 {
		first := slices.Min(slices.Collect(maps.Keys(full)))
		notices = append(notices, health.LogIsFull(first, full[first].FullLog, len(full)-1))
	}
	return notices
}

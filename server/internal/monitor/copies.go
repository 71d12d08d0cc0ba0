package monitor

import (
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// copyNotices names the replicas that don't catch up with snapshots, and the nodes with a full log
// or a replaced engine.
func copyNotices(v state.View, t *heartbeat.Tracker) (notices []health.Problem) {
	now := time.Now()
	if failed := observed.New(v, t, nil, now).FailedCopies(); len(failed) > 0 {
		notices = append(notices, health.CopiesFail(failed))
	}
	all := t.Copies(now)
	var full, replaced []metasrv.NodeID
	for _, node := range slices.Sorted(maps.Keys(all)) {
		if all[node].FullLog != "" {
			full = append(full, node)
		}
		if all[node].ReplacedEngine != "" {
			replaced = append(replaced, node)
		}
	}
	if len(full) > 0 {
		notices = append(notices, health.LogIsFull(full[0], all[full[0]].FullLog, len(full)-1))
	}
	if len(replaced) > 0 {
		notices = append(notices, health.EngineWasReplaced(replaced[0], all[replaced[0]].ReplacedEngine, len(replaced)-1))
	}
	return notices
}

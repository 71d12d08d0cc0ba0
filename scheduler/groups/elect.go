package groups

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/sleep"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
)

// groupPollInterval is the polling interval for groups that need a writer. It bounds the delay of
// an election.
const groupPollInterval = 50 * time.Millisecond

// Elect elects a writer for each datanode group that needs one, until ctx is cancelled.
func Elect(ctx context.Context, t *control.Term) {
	elections := heartbeat.NewElections(t.Tracker, t.Node, t.Log)
	for range sleep.Every(ctx, groupPollInterval) {
		anyGroup := false
		t.Node.Glance(func(v state.View) { anyGroup = heartbeat.AnyGroup(v) })
		if !anyGroup {
			continue
		}
		view := t.View()
		elections.Quarantined = control.Quarantined(view)
		if err := elections.ElectWriters(ctx, view, t.HaltReason(view)); err != nil && ctx.Err() == nil {
			t.Log.Error("groups could not be checked", "error", err)
		}
	}
}

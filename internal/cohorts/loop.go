package cohorts

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
)

// pollInterval is the time between two rounds.
const pollInterval = 500 * time.Millisecond

// Run raises the data versions of all cohorts, until ctx is cancelled.
func Run(ctx context.Context, t *control.Term) {
	for control.Pause(ctx, pollInterval) {
		if err := runRound(ctx, t); err != nil && ctx.Err() == nil {
			t.Log.Warn("a data version could not be raised yet", "error", err)
		}
	}
}

func runRound(ctx context.Context, t *control.Term) error {
	view := t.View()
	if view.ClusterVersion() < heartbeat.DataVersionsMinVersion {
		return nil
	}
	nodes, err := t.Tracker.Nodes(view, time.Now())
	if err != nil || !slices.ContainsFunc(nodes, isAhead) {
		return err
	}
	counts, err := t.Placed.At(ctx, view)
	if err != nil {
		return err
	}
	all, err := gather(view, nodes, counts)
	if err != nil {
		return err
	}
	for _, c := range all {
		cmd := c.plan(state.RestoredAt(view) != 0, PauseReason(view) != "")
		if cmd == nil {
			continue
		}
		if err := t.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_RAISE_DATA_VERSION, cmd); err != nil {
			return fmt.Errorf("raise %s to version %d: %w", c.Cohort, cmd.DataVersion, err)
		}
		t.Log.Info("a data version has risen", "cohort", c.String(), "data_version", cmd.DataVersion)
	}
	return nil
}

// isAhead reports whether a node supports or has stored a higher version than its cohort uses.
func isAhead(n heartbeat.NodeStatus) bool {
	return max(supportedBy(n).GetHighest(), n.StoredDataVersion) > n.CohortVersion
}

package registrations

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/sleep"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
)

const (
	// staleNodeScanInterval is the interval between scans for stale node registrations.
	staleNodeScanInterval = time.Minute
	// staleNodeTimeout is how long a node without replicas stays registered after its last
	// heartbeat. staleNodeTimeoutInLargeCluster applies instead while very many nodes are
	// registered.
	staleNodeTimeout               = 24 * time.Hour
	staleNodeTimeoutInLargeCluster = 10 * time.Minute
	// ephemeralTimeout applies to frontends whose ids end with their processes.
	ephemeralTimeout = time.Minute
	// minSilenceInTerm is how much of that time must have passed under the current leader.
	minSilenceInTerm = staleNodeScanInterval / 2
)

// UnregisterStaleNodes periodically unregisters nodes that host no replicas and have sent no
// heartbeats for a long time. It runs until ctx is cancelled.
func UnregisterStaleNodes(ctx context.Context, t *control.Term) {
	for range sleep.Every(ctx, staleNodeScanInterval) {
		forgotten, err := unregisterSilentNodes(ctx, t, time.Now())
		switch {
		case err != nil && ctx.Err() == nil:
			t.Log.Warn("silent nodes without replicas could not be forgotten yet", "error", err)
		case forgotten > 0:
			t.Log.Info("nodes without replicas were forgotten, they were silent for long", "nodes", forgotten)
		}
	}
}

// unregisterSilentNodes unregisters all unused nodes that have sent no heartbeats for a long time,
// and returns their number.
func unregisterSilentNodes(ctx context.Context, t *control.Term, now time.Time) (forgotten int, err error) {
	for {
		view := t.View()
		if view.ClusterVersion() < heartbeat.ForgetNodesMinVersion || control.Quarantined(view) {
			return forgotten, nil
		}
		silence := staleNodeTimeout
		if t.Tracker.IsNodeQuotaHalfUsed(view, now) {
			silence = staleNodeTimeoutInLargeCluster
		}
		silent, err := findStaleNodes(ctx, t, view, now, silence)
		if err != nil || len(silent) == 0 {
			return forgotten, err
		}
		removed, err := unregisterNodes(ctx, t, silent, now)
		if err != nil || removed == 0 {
			return forgotten, err
		}
		forgotten += removed
	}
}

// findStaleNodes returns the unused nodes that have sent no heartbeat for at least the given
// duration. The result is limited to what fits in one ForgetNodes command.
func findStaleNodes(ctx context.Context, t *control.Term, view state.View, now time.Time, silence time.Duration) ([]*storagepb.SilentNode, error) {
	// Check for silent nodes first: usually there are none, which saves computing the nodes in use.
	isRecent := func(id metasrv.NodeID) bool {
		status, err := t.Tracker.Node(view, id, now)
		if status.Role == metasrvpb.NodeRole_NODE_ROLE_FRONTEND && status.Record.GetInfo().GetEphemeral() {
			return t.Downtime(status, now) < ephemeralTimeout
		}
		return err != nil || t.Downtime(status, now) < silence
	}
	if silent, err := t.Tracker.ExpiredRegistrations(view, now, minSilenceInTerm, isRecent); err != nil || len(silent) == 0 {
		return nil, err
	}
	used, err := nodesInUse(ctx, t, view)
	if err != nil {
		return nil, err
	}
	nodes, err := t.Tracker.Nodes(view, now)
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		used[uint64(n.ID)] = used[uint64(n.ID)] || t.Tracker.LastCopy(view, router.Rules{}, n.ID).Region != 0 || t.Tracker.HasRollbackFolders(n.ID)
	}
	return t.Tracker.ExpiredRegistrations(view, now, minSilenceInTerm, func(id metasrv.NodeID) bool { return used[uint64(id)] || isRecent(id) })
}

// nodesInUse returns the set of nodes that host replicas, even of non-PUBLIC tables, or take part
// in a running procedure.
func nodesInUse(ctx context.Context, t *control.Term, view state.View) (map[uint64]bool, error) {
	placed, err := t.Placed.At(ctx, view)
	if err != nil {
		return nil, err
	}
	used := make(map[uint64]bool, len(placed))
	for node := range placed {
		used[node] = true
	}
	for r, err := range procedure.Running(view) {
		if err != nil {
			return nil, err
		}
		used[r.GetSpec().GetNodeId()], used[r.GetSpec().GetTargetNodeId()] = true, true
	}
	return used, nil
}

// unregisterNodes unregisters the given nodes if they are still silent, and returns how many it
// unregistered.
//
// The ForgetNodes command can't verify that a node is still silent and empty. So the nodes are
// blocked from reconnecting, and hence from receiving replicas, until the command completes.
// Unblocking them after an error is safe: either the command has definitely failed, or this
// member's term has ended.
func unregisterNodes(ctx context.Context, t *control.Term, silent []*storagepb.SilentNode, now time.Time) (int, error) {
	barred := t.Tracker.BlockSilentNodes(silent, now, minSilenceInTerm)
	if len(barred) == 0 {
		return 0, nil
	}
	defer t.Tracker.UnblockNodes(barred)
	if err := t.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_FORGET_NODES, &storagepb.ForgetNodes{Nodes: barred}); err != nil {
		return 0, err
	}
	t.Tracker.Forget(t.View(), barred)
	return len(barred), nil
}

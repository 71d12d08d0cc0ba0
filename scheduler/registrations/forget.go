package registrations

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
)

const (
	// forgetPeriod is the time between two searches for silent nodes.
	forgetPeriod = time.Minute
	// forgetAfter is how long a node without replicas stays registered after its last heartbeat. If
	// many nodes are registered, the time is crowdedForgetAfter.
	forgetAfter        = 24 * time.Hour
	crowdedForgetAfter = 10 * time.Minute
)

// Forget removes the registrations of silent nodes without replicas, until ctx ends.
func Forget(ctx context.Context, t *control.Term) {
	ticker := time.NewTicker(forgetPeriod)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		forgotten, err := forgetSilent(ctx, t, time.Now())
		switch {
		case err != nil && ctx.Err() == nil:
			t.Log.Warn("silent nodes without replicas could not be forgotten yet", "error", err)
		case forgotten > 0:
			t.Log.Info("nodes without replicas were forgotten, they were silent for long", "nodes", forgotten)
		}
	}
}

// forgetSilent removes the registrations of all nodes that have been silent for long and are not in
// use. It returns the number of removed registrations.
func forgetSilent(ctx context.Context, t *control.Term, now time.Time) (forgotten int, err error) {
	for {
		view := t.View()
		if view.ClusterVersion() < heartbeat.ForgetSince || control.Quarantined(view) {
			return forgotten, nil
		}
		silence := forgetAfter
		if t.Tracker.IsCrowded(view, now) {
			silence = crowdedForgetAfter
		}
		silent, err := forgettableNodes(ctx, t, view, now, silence)
		if err != nil || len(silent) == 0 {
			return forgotten, err
		}
		removed, err := remove(ctx, t, silent, now, silence)
		if err != nil || removed == 0 {
			return forgotten, err
		}
		forgotten += removed
	}
}

// forgettableNodes returns nodes that have been silent for at least the given time and are not in
// use. It returns at most as many as one command can forget.
func forgettableNodes(ctx context.Context, t *control.Term, view state.View, now time.Time, silence time.Duration) ([]*storagepb.SilentNode, error) {
	// Most of the time no node is silent. Then the nodes in use needn't be counted.
	noneInUse := func(metasrv.NodeID) bool { return false }
	if silent, err := t.Tracker.Forgettable(view, now, silence, noneInUse); err != nil || len(silent) == 0 {
		return nil, err
	}
	used, err := inUse(ctx, t, view)
	if err != nil {
		return nil, err
	}
	return t.Tracker.Forgettable(view, now, silence, func(id metasrv.NodeID) bool { return used[uint64(id)] })
}

// inUse returns the nodes that have replicas or are part of a running procedure. It includes
// replicas of tables in any state.
func inUse(ctx context.Context, t *control.Term, view state.View) (map[uint64]bool, error) {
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

// remove removes the registrations of nodes that are still silent, and returns their number.
//
// The command can't check whether a node is silent or has replicas. So the nodes can't connect
// until the command is done, and silent nodes get no new replicas. After any error they may connect
// again: if the outcome of the command is unknown, the term is over.
func remove(ctx context.Context, t *control.Term, silent []*storagepb.SilentNode, now time.Time, silence time.Duration) (int, error) {
	barred := t.Tracker.Bar(silent, now, silence)
	if len(barred) == 0 {
		return 0, nil
	}
	defer t.Tracker.Admit(barred)
	if err := t.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_FORGET_NODES, &storagepb.ForgetNodes{Nodes: barred}); err != nil {
		return 0, err
	}
	t.Tracker.Forget(t.View(), barred)
	return len(barred), nil
}

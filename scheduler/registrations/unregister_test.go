package registrations

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

// registered returns the ids of the registered nodes.
func registered(t *testing.T, v state.View) (ids []uint64) {
	t.Helper()
	records, err := heartbeat.Nodes(v)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range records {
		ids = append(ids, r.Peer.Id)
	}
	return ids
}

// Silent nodes must be forgotten, except for nodes with replicas. Nothing may be forgotten while
// the state is in quarantine.
func TestSilentNodesWithoutReplicasAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t)
		term := termtest.Begin(t, c, 1)
		owner, gone := c.Connect(1, term.Tracker, term.Dispatcher), c.Connect(2, term.Tracker, term.Dispatcher)
		c.Connect(3, term.Tracker, term.Dispatcher)
		c.CreateTable("t", 1, 1)
		owner.Disconnect()
		gone.Disconnect()
		for _, step := range []struct {
			what        string
			after       time.Duration
			quarantined bool
			left        []uint64
		}{
			{"at once", 0, false, []uint64{1, 2, 3}},
			{"in quarantine", 2 * staleNodeTimeout, true, []uint64{1, 2, 3}},
			{"later", 2 * staleNodeTimeout, false, []uint64{1, 3}},
		} {
			c.Quarantined.Store(step.quarantined)
			n, err := unregisterSilentNodes(t.Context(), term, time.Now().Add(step.after))
			if left := registered(t, c.View()); err != nil || n != 3-len(step.left) || !slices.Equal(left, step.left) {
				t.Errorf("%s, %d nodes are forgotten, %v; left are %v, want %v", step.what, n, err, left, step.left)
			}
		}
	})
}

func TestSilentNodeWithRollbackFoldersIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t)
		term := termtest.Begin(t, c, 1)
		kept, gone := c.Connect(1, term.Tracker, term.Dispatcher), c.Connect(2, term.Tracker, term.Dispatcher)
		kept.OnReport = func(r *metasrvpb.HeartbeatRequest) { r.NodeStat = &metasrvpb.NodeStat{Rollbacks: 1} }
		kept.SendHeartbeat()
		kept.Disconnect()
		gone.Disconnect()
		_, err := unregisterSilentNodes(t.Context(), term, time.Now().Add(2*staleNodeTimeout))
		if left := registered(t, c.View()); err != nil || !slices.Equal(left, []uint64{1}) {
			t.Errorf("the nodes %v are left (%v), want only node 1", left, err)
		}
	})
}

// A node comes back while it is being forgotten. It must not count as live, because it could get
// replicas and then lose its registration. If the command fails, the node must be able to come
// back.
func TestNodeThatIsBeingForgottenCannotConnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t)
		term := termtest.Begin(t, c, 1)
		node := c.Connect(1, term.Tracker, term.Dispatcher)
		var refusal error
		came := 0
		c.OnPropose = func(p state.Proposal) error {
			if p.Kind != storagepb.CommandKind_COMMAND_KIND_FORGET_NODES {
				return nil
			}
			came++
			if err := node.ConnectTo(term.Tracker, term.Dispatcher); !errors.Is(err, metasrv.ErrNotReady) {
				t.Errorf("a node that was being forgotten got %v", err)
			}
			return refusal
		}
		forget := func() (int, error) {
			node.Disconnect()
			return unregisterSilentNodes(t.Context(), term, time.Now().Add(2*staleNodeTimeout))
		}
		refusal = metasrv.ErrDiskFull
		if n, err := forget(); n != 0 || !errors.Is(err, metasrv.ErrDiskFull) {
			t.Errorf("%d nodes were forgotten, %v", n, err)
		}
		if err := node.ConnectTo(term.Tracker, term.Dispatcher); err != nil {
			t.Errorf("the node was not forgotten, and can't come back: %v", err)
		}
		refusal = nil
		if n, err := forget(); n != 1 || err != nil {
			t.Errorf("%d nodes were forgotten, %v", n, err)
		}
		if left := registered(t, c.View()); len(left) != 0 || came != 2 {
			t.Errorf("left are %v; the node came back %d times", left, came)
		}
	})
}

package heartbeat

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// groupNode is a node of group g.
type groupNode struct {
	t        testing.TB
	s        *Session
	id       uint64
	nonce    uint64
	sequence uint64
}

func (c *cluster) groupNode(t testing.TB, id uint64) *groupNode {
	n := &groupNode{t: t, s: c.session(t), id: id, nonce: id}
	n.beat(0, 0, false)
	return n
}

func (n *groupNode) request(epoch, version uint64, leads bool, inSync ...uint64) *metasrvpb.HeartbeatRequest {
	n.sequence++
	req := &metasrvpb.HeartbeatRequest{
		Peer: peer(n.id), Sequence: n.sequence, FullReport: true, Digest: proto.Uint64(0), IsLeader: leads,
		Group: &metasrvpb.GroupReport{Epoch: epoch, Version: version},
	}
	if n.sequence == 1 {
		req.Node = member(n.nonce, fmt.Sprintf("s%d", n.id), "g")
	}
	for _, id := range inSync {
		req.ReplicaStats = append(req.ReplicaStats, &metasrvpb.ReplicaStat{Peer: peer(id), InSync: true})
	}
	return req
}

func (n *groupNode) beat(epoch, version uint64, leads bool, inSync ...uint64) *metasrvpb.GroupStatus {
	n.t.Helper()
	resp := mustBeat(n.t, n.s, n.request(epoch, version, leads, inSync...))
	if resp.GetLeaseMs() != 0 {
		n.t.Error("a node of a group got a lease of regions")
	}
	return resp.GetGroup()
}

// clusterWithWriter returns a cluster with nodes 1, 2 and 3 in group g. The writer is node 1, in
// epoch 1 and version 4.
func clusterWithWriter(t testing.TB) (*cluster, []*groupNode) {
	c := newCluster(t)
	nodes := []*groupNode{c.groupNode(t, 1), c.groupNode(t, 2), c.groupNode(t, 3)}
	if _, err := change(t, c, electChange(3, 1)); err != nil {
		t.Fatal(err)
	}
	return c, nodes
}

func wantGrant(t testing.TB, status *metasrvpb.GroupStatus, granted bool) {
	t.Helper()
	if status == nil || (status.LeaseMs == 3000) != granted || !granted && status.LeaseMs != 0 {
		t.Fatalf("told %v, want granted %t", status, granted)
	}
}

// Rules 17, 18: only the elected writer gets a lease. It must have reported the epoch, and its
// lease must not be withheld.
func TestWriterLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := clusterWithWriter(t)
		time.Sleep(time.Second)
		before := c.tracker.LeaseEnd(1)
		wantGrant(t, nodes[0].beat(0, 0, false), false)
		wantGrant(t, nodes[0].beat(1, 4, false), false) // knows about its election, but doesn't write yet
		wantGrant(t, nodes[1].beat(1, 4, true), false)  // reports itself as the writer without an election
		if !c.tracker.LeaseEnd(1).Equal(before) {
			t.Fatal("a lease was recorded")
		}
		status := nodes[0].beat(1, 4, true)
		wantGrant(t, status, true)
		if got := c.tracker.LeaseEnd(1); !got.Equal(time.Now().Add(held)) {
			t.Errorf("the lease ends in %s", time.Until(got))
		}
		if status.GetName() != "g" || status.GetEpoch() != 1 || status.GetVersion() != 4 || status.GetWriter().GetId() != 1 || len(status.GetMembers()) != 3 {
			t.Errorf("told %v", status)
		}
		wantGrant(t, nodes[0].beat(0, 4, true), false) // in another epoch

		granted := time.Now()
		wantGrant(t, nodes[0].beat(1, 4, true), true)
		time.Sleep(time.Second)
		if end := c.tracker.WithholdWriterLease(1); !end.Equal(granted.Add(held)) {
			t.Errorf("the last lease ends in %s", time.Until(end))
		}
		wantGrant(t, nodes[0].beat(1, 4, true), false)
		if end := c.tracker.LeaseEnd(1); !end.Equal(granted.Add(held)) {
			t.Errorf("a beat moved the end of the lease to %s", time.Until(end))
		}
		c.tracker.ResumeWriterLease(1)
		wantGrant(t, nodes[0].beat(1, 4, true), true)
	})
}

// Rule 17: a lease is based on a state with everything that was committed when the request arrived.
func TestWriterGrantRestsOnBarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := clusterWithWriter(t)
		nodes[0].beat(1, 4, true)
		wantGrant(t, nodes[0].beat(1, 4, true, 2), true)
		c.barrier = func(ctx context.Context) (state.View, error) {
			if _, err := change(t, c.Node, handOverChange(5, 2)); err != nil {
				t.Error(err)
			}
			return c.Node.Barrier(ctx)
		}
		wantGrant(t, nodes[0].beat(1, 5, true, 2), false)
		c.barrier = func(context.Context) (state.View, error) { return nil, metasrv.ErrNotReady }
		if status := nodes[0].beat(1, 5, true, 2); status != nil {
			t.Errorf("without a barrier told %v", status)
		}
		c.barrier = func(context.Context) (state.View, error) { return nil, metasrv.ErrNotLeader }
		if _, err := nodes[0].s.HandleBeat(t.Context(), nodes[0].request(1, 5, true, 2)); !errors.Is(err, metasrv.ErrNotLeader) {
			t.Errorf("the stream goes on: %v", err)
		}
	})
}

// Rule 5: the length of a writer's lease is read before the barrier, as for regions.
func TestLengthOfWritersLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := clusterWithWriter(t)
		nodes[0].beat(1, 4, true)
		c.tracker.SetLease(2*time.Second, 3*time.Second)
		c.barrier = func(ctx context.Context) (state.View, error) {
			view, err := c.Node.Barrier(ctx)
			c.tracker.SetLease(time.Hour, 0)
			return view, err
		}
		if status := nodes[0].beat(1, 4, true); status.GetLeaseMs() != 2000 || time.Until(c.tracker.LeaseEnd(1)) > held {
			t.Errorf("told %v, and recorded a lease of %s", status, time.Until(c.tracker.LeaseEnd(1)))
		}
	})
}

// Rule 19: if a process has asked for a larger in-sync set, its successor gets no lease before it
// knows the set.
func TestSuccessorOfAProcessMustKnowTheInSyncSet(t *testing.T) {
	synctest.Test(t, testSuccessorOfAProcessMustKnowTheInSyncSet)
}

func testSuccessorOfAProcessMustKnowTheInSyncSet(t *testing.T) {
	c, nodes := clusterWithWriter(t)
	wantGrant(t, nodes[0].beat(1, 4, true), true)
	wantGrant(t, nodes[0].beat(1, 4, true, 2), true) // asks for node 2, which leads to version 5
	wantGrant(t, nodes[0].beat(1, 4, true, 2), true) // this process knows what it has asked for
	again := &groupNode{t: t, s: c.session(t), id: 1, nonce: 77}
	wantGrant(t, again.beat(1, 4, true), false)
	if got := describeGroup(t, c.Node.View()); got != "e1 v5 w1 s0: 1* 2* 3" {
		t.Fatal(got)
	}
	wantGrant(t, again.beat(1, 5, true, 2), true)
}

func TestWriterAsksForTheInSyncSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := clusterWithWriter(t)
		want := func(shapeWanted string) {
			t.Helper()
			if got := describeGroup(t, c.Node.View()); got != shapeWanted {
				t.Fatalf("%s, want %s", got, shapeWanted)
			}
		}
		nodes[1].beat(1, 4, true, 3) // not the writer
		want("e1 v4 w1 s0: 1* 2 3")
		nodes[0].beat(1, 4, true, 2, 3, 99)
		want("e1 v5 w1 s0: 1* 2* 3*")
		nodes[0].beat(1, 4, true, 2) // the request is refused, because the node doesn't know the current version
		want("e1 v5 w1 s0: 1* 2* 3*")
		learner := nodes[0].request(1, 5, true, 2, 3)
		learner.ReplicaStats[1].IsLearner = true
		mustBeat(t, nodes[0].s, learner)
		want("e1 v6 w1 s0: 1* 2* 3")
	})
}

// If the outcome of a change is unknown, the in-sync set may still grow. The writer must get no
// response about its group until a later command in the log was executed.
func TestInSyncSetOfUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, members := clusterWithWriter(t)
		late := state.Proposal{}
		c.propose = func(p state.Proposal) error {
			late = p
			return metasrv.ErrOutcomeUnknown
		}
		if status := members[0].beat(1, 4, true, 2); status != nil {
			t.Fatalf("told %v", status)
		}
		// The writer wants no change any more. That is proposed, too.
		if status := members[0].beat(1, 4, true); status != nil {
			t.Fatalf("told %v", status)
		}
		// A second stream of the process gets no response either, and no changes are pushed.
		again := &groupNode{t: t, s: c.session(t), id: 1, nonce: 1}
		if status := again.beat(1, 4, true); status != nil {
			t.Fatalf("told %v", status)
		}
		c.tracker.nodes.Update(1, (*nodes.State).MarkGroupChanged)
		if resp, err := again.s.Push(t.Context()); resp != nil || err != nil {
			t.Fatalf("pushed %v, %v", resp, err)
		}
		c.propose = nil
		late.Payload.(*storagepb.ChangeGroup).GetSetInSync().NodeIds = []uint64{1, 2}
		if _, err := c.Node.Propose(t.Context(), late); err != nil {
			t.Fatal(err)
		}
		status := again.beat(1, 4, true)
		if status.GetVersion() != 5 || !status.GetMembers()[1].GetInSync() {
			t.Errorf("told %v", status)
		}
	})
}

// All nodes are told about a change at once.
func TestGroupIsPushed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := clusterWithWriter(t)
		if err := c.dispatcher.catchUp(t.Context(), c.Node.View()); err != nil {
			t.Fatal(err)
		}
		for _, n := range nodes {
			resp, err := n.s.Push(t.Context())
			if err != nil || resp.GetGroup().GetWriter().GetId() != 1 || resp.GetSequence() != n.sequence {
				t.Fatalf("pushed %v, %v", resp, err)
			}
			if resp, err := n.s.Push(t.Context()); resp != nil || err != nil {
				t.Errorf("pushed again %v, %v", resp, err)
			}
		}
	})
}

package heartbeat

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// registerUntilRefused registers nodes with ids from first on until one is refused. It returns how
// many were accepted.
func (c *cluster) registerUntilRefused(t *testing.T, first uint64, info *metasrvpb.NodeInfo, peak int) int {
	t.Helper()
	for n := range peak + 1 {
		s := c.session(t)
		_, err := s.HandleBeat(t.Context(), &metasrvpb.HeartbeatRequest{Peer: peer(first + uint64(n)), Node: info, Sequence: 1})
		s.Close()
		if errors.Is(err, metasrv.ErrTooManyNodes) {
			return n
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Fatalf("more than %d nodes are registered", peak)
	return 0
}

// The number of registrations is limited, even if each process has an id of its own. Registered
// nodes can always come back.
func TestRegistrationsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		mustBeat(t, c.session(t), firstBeat(1, 77))
		large := info(1)
		large.Labels["note"] = strings.Repeat("x", 60<<10)
		const peak = MaxNodeBytes / (60 << 10)
		if n := c.registerUntilRefused(t, 1000, large, peak); n < peak*9/10 {
			t.Errorf("%d nodes of 60 KiB are registered, want about %d", n, peak)
		}
		if !c.tracker.IsNodeQuotaHalfUsed(c.View(), time.Now()) {
			t.Error("that is not crowded")
		}
		mustBeat(t, c.session(t), firstBeat(1, 78))
		c.lead(t, 2)
		if n := c.registerUntilRefused(t, 10_000, large, peak); n > 1 {
			t.Errorf("another metasrv leader registers %d more", n)
		}
	})
}

func TestNumberOfNodesIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		mustBeat(t, c.session(t), firstBeat(1, 77))
		const left = 10
		for range MaxNodes - left - 1 { // the quota counts these until it reads the records again
			if err := c.tracker.registrar.Quota.Admit(c.View(), time.Now(), 0, nil, 0); err != nil {
				t.Fatal(err)
			}
		}
		if n := c.registerUntilRefused(t, 2, info(1), left); n != left {
			t.Errorf("%d more nodes are registered, want %d", n, left)
		}
		mustBeat(t, c.session(t), firstBeat(1, 78))
	})
}

// Only nodes that are silent and in no group are forgotten.
func TestOnlySilentNodesAreForgotten(t *testing.T) {
	c := newCluster(t)
	gone, there, returns := c.session(t), c.session(t), c.session(t)
	mustBeat(t, gone, firstBeat(1, 1))
	mustBeat(t, there, firstBeat(2, 1))
	mustBeat(t, returns, firstBeat(3, 1))
	member := firstBeat(4, 1)
	member.Node.Group, member.Node.StorageUuid = "g", "s"
	inGroup := c.session(t)
	mustBeat(t, inGroup, member)
	for _, s := range []*Session{gone, returns, inGroup} {
		s.Close()
	}
	nobody := func(metasrv.NodeID) bool { return false }
	if early, err := c.tracker.ExpiredRegistrations(c.View(), time.Now().Add(time.Minute), time.Hour, nobody); err != nil || len(early) != 0 {
		t.Errorf("after a minute: %v, %v", early, err)
	}
	silent, err := c.tracker.ExpiredRegistrations(c.View(), time.Now().Add(2*time.Hour), time.Hour, nobody)
	if err != nil || len(silent) != 2 {
		t.Fatalf("silent for an hour: %v, %v", silent, err)
	}
	mustBeat(t, c.session(t), firstBeat(3, 2))
	if _, err := c.Propose(t.Context(), state.Proposal{
		Kind: storagepb.CommandKind_COMMAND_KIND_FORGET_NODES, Payload: &storagepb.ForgetNodes{Nodes: silent},
	}); err != nil {
		t.Fatal(err)
	}
	c.tracker.Forget(c.View(), silent)
	left, err := Nodes(c.View())
	if err != nil || len(left) != 3 || left[0].Peer.Id != 2 {
		t.Errorf("left are %v, %v; want nodes 2, 3 and 4", left, err)
	}
	if resp := mustBeat(t, c.session(t), firstBeat(1, 2)); resp.Incarnation <= 4 {
		t.Errorf("a forgotten node comes back as incarnation %d", resp.Incarnation)
	}
}

// A frontend that was silent until it was forgotten can register again.
func TestForgottenFrontendIsRegisteredAgain(t *testing.T) {
	c := newCluster(t)
	beat := func(incarnation uint64) *metasrvpb.HeartbeatRequest {
		req := firstBeat(1, 1)
		req.Node.Role, req.Incarnation = metasrvpb.NodeRole_NODE_ROLE_FRONTEND, incarnation
		return req
	}
	first := c.session(t)
	before := mustBeat(t, first, beat(0)).GetIncarnation()
	first.Close()
	if _, err := c.Propose(t.Context(), state.Proposal{
		Kind: storagepb.CommandKind_COMMAND_KIND_FORGET_NODES, Payload: &storagepb.ForgetNodes{Nodes: []*storagepb.SilentNode{{NodeId: 1, Incarnation: before}}},
	}); err != nil {
		t.Fatal(err)
	}
	again := c.session(t)
	now := mustBeat(t, again, beat(before)).GetIncarnation()
	if now <= before {
		t.Errorf("incarnation %d follows %d", now, before)
	}
	// This request was sent before the response to the first heartbeat arrived.
	mustBeat(t, again, &metasrvpb.HeartbeatRequest{Sequence: 2, Incarnation: before})
	mustBeat(t, again, &metasrvpb.HeartbeatRequest{Sequence: 3, Incarnation: now})
}

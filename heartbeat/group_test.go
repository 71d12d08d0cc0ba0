package heartbeat

import (
	"errors"
	"fmt"
	"testing"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// member returns the NodeInfo of a node in a group.
func member(nonce uint64, storage, group string) *metasrvpb.NodeInfo {
	i := info(nonce)
	i.KeepsLeases, i.StorageUuid, i.Group = true, storage, group
	return i
}

func join(t testing.TB, n *memory.Node, id uint64, storage, group string) *storagepb.NodeRecord {
	t.Helper()
	record, err := registerCommand(t, n, &storagepb.RegisterNode{Peer: peer(id), Info: member(id, storage, group)})
	if err != nil {
		t.Fatal(err)
	}
	return record
}

func change(t testing.TB, n state.Proposer, cmd *storagepb.ChangeGroup) (*storagepb.GroupRecord, error) {
	t.Helper()
	out, err := n.Propose(t.Context(), state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_CHANGE_GROUP, Payload: cmd})
	if err != nil {
		return nil, err
	}
	result := &storagepb.ChangeGroupResult{}
	if err := out.Decode(result); err != nil {
		t.Fatal(err)
	}
	return result.Group, nil
}

func electChange(version, node uint64) *storagepb.ChangeGroup {
	return &storagepb.ChangeGroup{Name: "g", Version: version, Change: &storagepb.ChangeGroup_Elect{Elect: &storagepb.ElectWriter{NodeId: node}}}
}

func handOverChange(version, node uint64) *storagepb.ChangeGroup {
	return &storagepb.ChangeGroup{Name: "g", Version: version, Change: &storagepb.ChangeGroup_HandOver{HandOver: &storagepb.HandOverGroup{NodeId: node}}}
}

func inSyncChange(version, incarnation uint64, nodes ...uint64) *storagepb.ChangeGroup {
	return &storagepb.ChangeGroup{Name: "g", Version: version, Change: &storagepb.ChangeGroup_SetInSync{
		SetInSync: &storagepb.SetGroupInSync{NodeIds: nodes, Incarnation: incarnation},
	}}
}

// describeGroup returns the epoch, version, writer, successor and members of the group. A * marks
// members in sync.
func describeGroup(t testing.TB, v state.View) string {
	t.Helper()
	g, err := Group(v, "g")
	if err != nil {
		return "none"
	}
	s := fmt.Sprintf("e%d v%d w%d s%d:", g.Epoch, g.Version, g.WriterNodeId, g.SuccessorNodeId)
	for _, m := range g.Members {
		s += fmt.Sprintf(" %d", m.NodeId)
		if m.InSync {
			s += "*"
		}
	}
	return s
}

func TestGroupChanges(t *testing.T) {
	n := memory.New(NewApplier())
	step := func(want string, err, wantErr error) {
		t.Helper()
		if got := describeGroup(t, n.View()); got != want || !errors.Is(err, wantErr) {
			t.Fatalf("%s, %v; want %s, %v", got, err, want, wantErr)
		}
	}
	do := func(cmd *storagepb.ChangeGroup, want string, wantErr error) {
		t.Helper()
		_, err := change(t, n, cmd)
		step(want, err, wantErr)
	}
	first := join(t, n, 1, "s1", "g")
	join(t, n, 1, "s1", "g") // repeated
	step("e0 v1 w0 s0: 1", nil, nil)
	join(t, n, 2, "s2", "g")
	join(t, n, 3, "s3", "g")
	step("e0 v3 w0 s0: 1 2 3", nil, nil)

	do(electChange(2, 1), "e0 v3 w0 s0: 1 2 3", metasrv.ErrGroupChanged)
	do(electChange(3, 9), "e0 v3 w0 s0: 1 2 3", metasrv.ErrNodeNotInGroup)
	do(electChange(3, 1), "e1 v4 w1 s0: 1* 2 3", nil)
	do(electChange(3, 1), "e1 v4 w1 s0: 1* 2 3", metasrv.ErrGroupChanged)
	do(electChange(4, 2), "e1 v4 w1 s0: 1* 2 3", metasrv.ErrNodeNotInSync)
	do(handOverChange(4, 2), "e1 v4 w1 s0: 1* 2 3", metasrv.ErrNodeNotInSync)

	i := first.Incarnation
	do(inSyncChange(4, i+1, 1, 2), "e1 v4 w1 s0: 1* 2 3", metasrv.ErrStaleIncarnation)
	do(inSyncChange(4, i, 2), "e1 v4 w1 s0: 1* 2 3", metasrv.ErrInvalidArgument)
	do(inSyncChange(4, i, 1, 9), "e1 v4 w1 s0: 1* 2 3", metasrv.ErrNodeNotInGroup)
	do(inSyncChange(4, i, 1, 2, 3), "e1 v5 w1 s0: 1* 2* 3*", nil)
	do(inSyncChange(5, i, 1, 2, 3), "e1 v5 w1 s0: 1* 2* 3*", nil)

	// Rule 21: a member that comes back with other storage is not in sync.
	join(t, n, 3, "other", "g")
	step("e1 v6 w1 s0: 1* 2* 3", nil, nil)

	do(handOverChange(6, 2), "e1 v7 w1 s2: 1* 2* 3", nil)
	do(handOverChange(7, 2), "e1 v7 w1 s2: 1* 2* 3", nil)
	do(inSyncChange(7, i, 1), "e1 v7 w1 s2: 1* 2* 3", metasrv.ErrGroupChanged)
	do(electChange(7, 2), "e2 v8 w2 s0: 1* 2* 3", nil)
	failed := electChange(8, 1)
	failed.GetElect().Failed = true
	do(failed, "e3 v9 w1 s0: 1* 2 3", nil)
	unclean := electChange(9, 3)
	unclean.GetElect().Unclean = true
	do(unclean, "e4 v10 w3 s0: 1 2 3*", nil)

	// A node that joins another group leaves this one. The group's epochs continue.
	join(t, n, 3, "other", "h")
	step("e4 v11 w3 s0: 1 2", nil, nil)
	join(t, n, 1, "s1", "")
	join(t, n, 2, "s2", "")
	step("e4 v13 w3 s0:", nil, nil)
	if ns, err := Group(n.View(), "h"); err != nil || len(ns.Members) != 1 {
		t.Errorf("group h is %v, %v", ns, err)
	}
}

// Rule 28: a node that keeps no leases is never elected, because nobody could take over from it.
func TestOnlyNodesThatKeepLeasesAreElected(t *testing.T) {
	n := memory.New(NewApplier())
	i := member(1, "s", "g")
	i.KeepsLeases = false
	j := member(2, "", "g")
	for id, info := range map[uint64]*metasrvpb.NodeInfo{1: i, 2: j} {
		if _, err := registerCommand(t, n, &storagepb.RegisterNode{Peer: peer(id), Info: info}); err != nil {
			t.Fatal(err)
		}
		if _, err := change(t, n, electChange(id, id)); !errors.Is(err, metasrv.ErrNodeKeepsNoLease) && !errors.Is(err, metasrv.ErrGroupChanged) {
			t.Errorf("node %d: %v", id, err)
		}
	}
	if _, err := change(t, n, electChange(2, 1)); !errors.Is(err, metasrv.ErrNodeKeepsNoLease) {
		t.Error(err)
	}
	if _, err := change(t, n, electChange(2, 2)); !errors.Is(err, metasrv.ErrNodeKeepsNoLease) {
		t.Error(err)
	}
	// A node of the GreptimeDB protocol leaves the group of the previous process with its id.
	if _, err := registerCommand(t, n, &storagepb.RegisterNode{Peer: peer(1), Legacy: true}); err != nil {
		t.Fatal(err)
	}
	if got := describeGroup(t, n.View()); got != "e0 v3 w0 s0: 2" {
		t.Error(got)
	}
}

func TestGroupNames(t *testing.T) {
	n := memory.New(NewApplier())
	for _, name := range []string{"a\nb", string(make([]byte, 200))} {
		if _, err := registerCommand(t, n, &storagepb.RegisterNode{Peer: peer(1), Info: member(1, "s", name)}); !errors.Is(err, metasrv.ErrInvalidArgument) {
			t.Errorf("%q: %v", name, err)
		}
	}
	frontend := member(1, "s", "g")
	frontend.Role = metasrvpb.NodeRole_NODE_ROLE_FRONTEND
	if _, err := registerCommand(t, n, &storagepb.RegisterNode{Peer: peer(1), Info: frontend}); !errors.Is(err, metasrv.ErrInvalidArgument) {
		t.Error(err)
	}
	if AnyGroup(n.View()) {
		t.Error("a group was made by nodes that were refused")
	}
}

// Members of an older build stop at a group record. So none is written before all members know
// groups.
func TestGroupsNeedTheirVersion(t *testing.T) {
	c := newCluster(t)
	c.Node = memory.NewAt(1, NewApplier(), c.confirmer, c.regions)
	c.lead(t, 1)
	s := c.session(t)
	req := firstBeat(1, 1)
	req.Node = member(1, "s", "g")
	resp := mustBeat(t, s, req)
	if resp.GetGroup() != nil || AnyGroup(c.Node.View()) {
		t.Errorf("got %v", resp)
	}
	if _, err := change(t, c.Node, electChange(1, 1)); !errors.Is(err, metasrv.ErrClusterVersion) {
		t.Error(err)
	}
}

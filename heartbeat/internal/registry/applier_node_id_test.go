package registry

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
)

func TestAssignNodeID(t *testing.T) {
	const datanode, frontend = metasrvpb.NodeRole_NODE_ROLE_DATANODE, metasrvpb.NodeRole_NODE_ROLE_FRONTEND
	n, named := memory.New(NewApplier()), info(1)
	named.Labels["name"] = "by-hand"
	if _, err := registerCommand(t, n, &storagepb.RegisterNode{Peer: peer(10_002), Info: named}); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		what        string
		after       time.Duration
		role        metasrvpb.NodeRole
		name        string
		nonce, want uint64
		err         error
	}{
		{what: "first id", role: datanode, name: "db", nonce: 1, want: 10_001},
		{what: "retry", role: datanode, name: "db", nonce: 1, want: 10_001},
		{what: "second process", role: datanode, name: "db", nonce: 2, err: metasrv.ErrNodeIDTaken},
		{what: "the first has not registered", after: time.Minute, role: datanode, name: "db", nonce: 2, want: 10_001},
		{what: "other role, and a used id", role: frontend, name: "db", nonce: 1, want: 10_003},
		{what: "registered name", role: datanode, name: "by-hand", want: 10_002},
		{what: "part of that name", role: datanode, name: "hand", want: 10_004},
		{what: "no name", role: datanode, nonce: 3, want: 10_005},
		{what: "its retry", role: datanode, nonce: 3, want: 10_005},
		{what: "another without a name", role: datanode, nonce: 4, want: 10_006},
		{what: "no nonce", role: datanode, err: metasrv.ErrInvalidArgument},
		{what: "unknown role", role: 9, nonce: 1, err: metasrv.ErrInvalidArgument},
		{what: "long name", role: datanode, name: strings.Repeat("x", 256), err: metasrv.ErrInvalidArgument},
		{what: "expired", after: time.Hour, role: datanode, nonce: 3, want: 10_007},
	} {
		n.Advance(step.after)
		cmd, result := &storagepb.AssignNodeId{Role: step.role, Name: step.name, Nonce: step.nonce}, &storagepb.AssignNodeIdResult{}
		out, err := n.Propose(t.Context(), state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_ASSIGN_NODE_ID, Payload: cmd})
		if err == nil {
			err = out.Decode(result)
		}
		if result.NodeId != step.want || !errors.Is(err, step.err) {
			t.Errorf("%s: got %d, %v, want %d, %v", step.what, result.NodeId, err, step.want, step.err)
		}
	}
	if _, err := registerCommand(t, n, &storagepb.RegisterNode{Peer: peer(10_007), Info: info(2)}); err != nil {
		t.Fatal(err)
	}
	for key := range n.View().Ascend(reservedNodePrefix, reservedNodeKeyRangeEnd) {
		t.Errorf("%s is left", key)
	}
}

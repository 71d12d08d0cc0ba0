package server

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// If a frontend can't reach some datanodes, a table must be placed without them. Operators must see
// which datanodes these are.
func TestTableWithoutUnreachableNodes(t *testing.T) {
	m := startLeader(t)
	for id := range uint64(3) {
		m.addDatanode(t, id+1)
	}
	without := func(nodes ...uint64) func(*metasrvpb.CreateRequest) {
		return func(r *metasrvpb.CreateRequest) { r.Replicas, r.UnreachableNodeIds = 2, nodes }
	}
	created, err := m.router().Create(timeout(t), createRequest("t", without(2)))
	if err != nil {
		t.Fatal(err)
	}
	if len(created.GetPeers()) != 2 {
		t.Errorf("the table is on %v, want nodes 1 and 3", created.GetPeers())
	}
	for _, p := range created.GetPeers() {
		if p.GetId() == 2 {
			t.Error("the table has replicas on the node that can't be reached")
		}
	}
	_, err = m.router().Create(timeout(t), createRequest("u", without(2, 3)))
	wantRefusal(t, err, refusal{Code: codes.FailedPrecondition, Reason: "TOO_FEW_DATANODES"})
	if err == nil || !strings.Contains(err.Error(), "the caller can't reach them: 2 3") {
		t.Errorf("refused with %v", err)
	}
	nodes, err := m.cluster().ListNodes(timeout(t), &metasrvpb.ListNodesRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes.GetNodes() {
		want := n.GetPeer().GetId() != 1
		if strings.Contains(n.GetProblem(), fmt.Sprint("could not reach it at 127.0.0.1:", n.GetPeer().GetId())) != want {
			t.Errorf("node %d: %q", n.GetPeer().GetId(), n.GetProblem())
		}
	}
}

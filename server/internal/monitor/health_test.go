package monitor

import (
	"strings"
	"testing"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memory"
	"github.com/metasrv/metasrv/raftfsm/state"
)

func TestHealthHasTheNamesOfRegisteredNodes(t *testing.T) {
	n := memory.New(heartbeat.NewApplier())
	register := &storagepb.RegisterNode{
		Peer: &metasrvpb.Peer{Id: 7, Addr: "10.0.0.7:4001"},
		Info: &metasrvpb.NodeInfo{Labels: map[string]string{"name": "web-0"}},
	}
	if _, err := n.Propose(t.Context(), state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_REGISTER_NODE, Payload: register}); err != nil {
		t.Fatal(err)
	}
	s := &snapshot{view: n.View()}
	cluster := s.leaderCluster(&metasrvpb.StatusResponse{LeaderReady: true})
	cluster.Causes = []health.Problem{health.FrontendsDown([]string{"7", "8"})}
	if got := health.Evaluate(*cluster).Causes[0].String(); !strings.Contains(got, "nodes 7 (web-0) and 8.") {
		t.Errorf("the cause is %q", got)
	}
}

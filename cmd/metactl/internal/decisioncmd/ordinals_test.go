package decisioncmd

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// shrinkingCluster has the approved advice to remove node 2.
type shrinkingCluster struct {
	scaledCluster
	accepted, drained atomic.Bool
}

func (c *shrinkingCluster) ListDecisions(_ context.Context, r *metasrvpb.ListDecisionsRequest) (*metasrvpb.ListDecisionsResponse, error) {
	resp := &metasrvpb.ListDecisionsResponse{}
	if r.State == metasrvpb.DecisionState_DECISION_STATE_ADMITTED {
		resp.Decisions = []*metasrvpb.Decision{{DecisionId: 7, Kind: metasrvpb.DecisionKind_DECISION_KIND_REMOVE_NODE, State: r.State, FromNodeId: 2}}
	}
	return resp, nil
}

func (c *shrinkingCluster) ListNodes(context.Context, *metasrvpb.ListNodesRequest) (*metasrvpb.ListNodesResponse, error) {
	return &metasrvpb.ListNodesResponse{Nodes: c.nodes}, nil
}

func (c *shrinkingCluster) GetNode(context.Context, *metasrvpb.GetNodeRequest) (*metasrvpb.GetNodeResponse, error) {
	return &metasrvpb.GetNodeResponse{Node: c.nodes[1]}, nil
}

func (c *shrinkingCluster) ReportDecision(context.Context, *metasrvpb.ReportDecisionRequest) (*metasrvpb.ReportDecisionResponse, error) {
	c.accepted.Store(true)
	return &metasrvpb.ReportDecisionResponse{}, nil
}

func (c *shrinkingCluster) StartProcedure(context.Context, *metasrvpb.StartProcedureRequest) (*metasrvpb.StartProcedureResponse, error) {
	c.drained.Store(true)
	return &metasrvpb.StartProcedureResponse{}, nil
}

func TestFollowRequiresOrdinals(t *testing.T) {
	if ordinalLimit != decision.MaxDatanodes {
		t.Error("metactl and the capacity policy accept different ordinals")
	}
	for _, test := range []struct {
		ordinals, require, says string
		code                    int
	}{
		{"9,10,8", "true", "drains node 2", 0},
		{",,", "false", "drains node 2", 0},
		{"0,1,", "true", "node 3 has no label ordinal", 1},
		{"0,2,db-1", "true", `node 3 has the invalid ordinal "db-1"`, 1},
		{"-1,2,1", "true", "node 1 has the invalid ordinal", 1},
		{"0,100000,1", "true", "node 2 has the invalid ordinal", 1},
		{"1,2,01", "true", "nodes 1 and 3 both have the ordinal 1", 1},
		{"0,1,2", "true", "the pod of node 3 goes next", 1},
	} {
		c := &shrinkingCluster{}
		for i, ordinal := range strings.Split(test.ordinals, ",") {
			info := &metasrvpb.NodeInfo{Labels: map[string]string{ordinalLabel: ordinal}}
			c.nodes = append(c.nodes, &metasrvpb.Node{Peer: &metasrvpb.Peer{Id: uint64(i + 1)}, Info: info})
		}
		c.nodes = append(c.nodes, &metasrvpb.Node{Drain: metasrvpb.NodeDrain_NODE_DRAIN_DRAINED}, &metasrvpb.Node{Info: &metasrvpb.NodeInfo{Group: "g"}},
			&metasrvpb.Node{Info: &metasrvpb.NodeInfo{Role: metasrvpb.NodeRole_NODE_ROLE_FRONTEND}})
		stdout, stderr, code := metactl.TryAgainst(t, func(server *grpc.Server) {
			metasrvpb.RegisterClusterServer(server, c)
			metasrvpb.RegisterSchedulerServer(server, c)
		}, "decision", "follow", "--require-ordinals="+test.require)
		if code != test.code || !strings.Contains(stdout+stderr, test.says) || c.accepted.Load() != (code == 0) || c.drained.Load() != (code == 0) {
			t.Errorf("%+v: exit code %d, accepted %t, drained %t: %s%s", test, code, c.accepted.Load(), c.drained.Load(), stdout, stderr)
		}
	}
}

package decisioncmd

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// scaledCluster has the advice to add a fourth datanode. It lists one datanode on each page.
type scaledCluster struct {
	metasrvpb.UnimplementedClusterServer
	metasrvpb.UnimplementedSchedulerServer
	mode   metasrvpb.PolicyMode
	advice metasrvpb.DecisionState
	nodes  []*metasrvpb.Node
	// undrained gets the ids of the undrained nodes.
	undrained chan uint64
}

func (c *scaledCluster) GetScheduler(context.Context, *metasrvpb.GetSchedulerRequest) (*metasrvpb.GetSchedulerResponse, error) {
	return &metasrvpb.GetSchedulerResponse{Policies: []*metasrvpb.PolicyStatus{{Policy: capacityPolicy, Mode: c.mode}}}, nil
}

func (c *scaledCluster) ListDecisions(_ context.Context, r *metasrvpb.ListDecisionsRequest) (*metasrvpb.ListDecisionsResponse, error) {
	resp := &metasrvpb.ListDecisionsResponse{}
	if r.State == c.advice || r.State == metasrvpb.DecisionState_DECISION_STATE_UNSPECIFIED {
		resp.Decisions = []*metasrvpb.Decision{{DecisionId: 7, Kind: metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE, State: c.advice, Datanodes: 3}}
	}
	return resp, nil
}

func (c *scaledCluster) ListNodes(_ context.Context, r *metasrvpb.ListNodesRequest) (*metasrvpb.ListNodesResponse, error) {
	page := len(r.PageToken)
	resp := &metasrvpb.ListNodesResponse{Nodes: c.nodes[page : page+1]}
	if page+1 < len(c.nodes) {
		resp.NextPageToken = r.PageToken + "."
	}
	return resp, nil
}

func (c *scaledCluster) OpenSession(context.Context, *metasrvpb.OpenSessionRequest) (*metasrvpb.OpenSessionResponse, error) {
	return &metasrvpb.OpenSessionResponse{Session: 1}, nil
}

func (c *scaledCluster) UndrainNode(_ context.Context, r *metasrvpb.UndrainNodeRequest) (*metasrvpb.UndrainNodeResponse, error) {
	c.undrained <- r.NodeId
	return &metasrvpb.UndrainNodeResponse{}, nil
}

// Only advice that may be followed undrains a datanode, and only the live one with the next
// ordinal.
func TestFollowUndrains(t *testing.T) {
	const (
		auto, advise = metasrvpb.PolicyMode_POLICY_MODE_AUTO, metasrvpb.PolicyMode_POLICY_MODE_ADVISE
		live, down   = metasrvpb.NodeState_NODE_STATE_LIVE, metasrvpb.NodeState_NODE_STATE_DOWN
		proposed     = metasrvpb.DecisionState_DECISION_STATE_PROPOSED
	)
	drained := func(ordinal uint64, state metasrvpb.NodeState) *metasrvpb.Node {
		return &metasrvpb.Node{
			Peer: &metasrvpb.Peer{Id: 100 + ordinal}, State: state, Drain: metasrvpb.NodeDrain_NODE_DRAIN_DRAINED,
			Info: &metasrvpb.NodeInfo{Labels: map[string]string{ordinalLabel: strconv.FormatUint(ordinal, 10)}},
		}
	}
	for _, c := range []struct {
		name   string
		mode   metasrvpb.PolicyMode
		advice metasrvpb.DecisionState
		next   metasrvpb.NodeState
		want   []uint64
		says   string
	}{
		{"auto", auto, proposed, live, []uint64{103}, "node 103 gets replicas again"},
		{"approved", advise, metasrvpb.DecisionState_DECISION_STATE_ADMITTED, live, []uint64{103}, "node 103 gets replicas again"},
		{"not approved", advise, proposed, live, nil, "there is no advice"},
		{"withdrawn", auto, metasrvpb.DecisionState_DECISION_STATE_EXPIRED, live, nil, "there is no advice"},
		{"not started", auto, proposed, down, nil, "it waits for the autoscaler"},
	} {
		t.Run(c.name, func(t *testing.T) {
			nodes := []*metasrvpb.Node{drained(1, live), drained(4, live), drained(3, c.next)}
			cluster := &scaledCluster{mode: c.mode, advice: c.advice, nodes: nodes, undrained: make(chan uint64, len(nodes))}
			out := metactl.RunAgainst(t, func(server *grpc.Server) {
				metasrvpb.RegisterClusterServer(server, cluster)
				metasrvpb.RegisterSchedulerServer(server, cluster)
			}, "decision", "follow")
			var got []uint64
			for len(cluster.undrained) > 0 {
				got = append(got, <-cluster.undrained)
			}
			if !slices.Equal(got, c.want) || !strings.Contains(out, c.says) {
				t.Errorf("it undrains %v and says %q, want %v and %q", got, out, c.want, c.says)
			}
		})
	}
}

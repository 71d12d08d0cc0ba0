package decisioncmd

import (
	"context"
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// advisingCluster takes only reports about decision 9.
type advisingCluster struct{ shrinkingCluster }

func (*advisingCluster) ReportDecision(_ context.Context, r *metasrvpb.ReportDecisionRequest) (*metasrvpb.ReportDecisionResponse, error) {
	if r.DecisionId != 9 {
		return nil, ctltest.StatusOf(codes.NotFound, metasrv.ErrDecisionNotFound)
	}
	return &metasrvpb.ReportDecisionResponse{}, nil
}

// A datanode is drained only after metasrv has taken the report ACCEPTED.
func TestDrainAdvised(t *testing.T) {
	cluster := &advisingCluster{}
	cluster.nodes = []*metasrvpb.Node{{}, {}}
	addr := ctltest.Serve(t, func(server *grpc.Server) {
		metasrvpb.RegisterClusterServer(server, cluster)
		metasrvpb.RegisterSchedulerServer(server, cluster)
	})
	c, err := client.New(client.Config{Endpoints: []string{addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	d := &metasrvpb.Decision{DecisionId: 9, State: metasrvpb.DecisionState_DECISION_STATE_ADMITTED, FromNodeId: 2}
	if step, err := applyRemoveNodeAdvice(t.Context(), c, d, false); err != nil || !strings.HasSuffix(step, "drains node 2") {
		t.Errorf("accepted advice: %q, %v", step, err)
	}
	d.DecisionId = 99
	if step, err := applyRemoveNodeAdvice(t.Context(), c, d, false); !errors.Is(err, metasrv.ErrDecisionNotFound) {
		t.Errorf("advice whose report is refused: %q, %v", step, err)
	}
}

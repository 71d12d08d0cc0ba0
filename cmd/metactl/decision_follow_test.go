package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A datanode is drained only after metasrv has taken the report ACCEPTED.
func TestDrainAdvised(t *testing.T) {
	cluster := startCluster(t, "healthy")
	defer cluster.stop()
	c, err := client.New(client.Config{Endpoints: []string{cluster.members[0].addr, cluster.members[1].addr, cluster.members[2].addr}})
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

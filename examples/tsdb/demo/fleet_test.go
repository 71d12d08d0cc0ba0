package main

import (
	"slices"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Each piece of advice is printed once, with its reason, and once more when it has ended.
func TestAdviceIsPrintedOnce(t *testing.T) {
	var f fleetTracker
	adding := &metasrvpb.Decision{
		DecisionId: 1, Kind: metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE, State: metasrvpb.DecisionState_DECISION_STATE_RUNNING, Reason: "it is full",
	}
	removing := &metasrvpb.Decision{
		DecisionId: 2, Kind: metasrvpb.DecisionKind_DECISION_KIND_REMOVE_NODE, FromNodeId: 7, State: metasrvpb.DecisionState_DECISION_STATE_EXPIRED,
		Reason: "it is idle", Note: "the load has changed", EndedAtMs: 5,
	}
	want := []string{
		"metasrv advises to add a datanode (decision 1):\n          it is full",
		"metasrv advises to remove datanode 7 (decision 2):\n          it is idle", "decision 2 is expired: the load has changed",
	}
	if messages := f.describeDecisions([]*metasrvpb.Decision{removing, adding}); !slices.Equal(messages, want) {
		t.Errorf("got %q, want %q", messages, want)
	}
	if f.isScalingIdle() {
		t.Error("the datanode that is being added is forgotten")
	}
	adding.State, adding.EndedAtMs = metasrvpb.DecisionState_DECISION_STATE_DONE, 9
	if messages := f.describeDecisions([]*metasrvpb.Decision{removing, adding}); !slices.Equal(messages, []string{"decision 1 is done"}) {
		t.Errorf("after the end: %q", messages)
	}
	if !f.isScalingIdle() || len(f.describeDecisions([]*metasrvpb.Decision{removing, adding})) > 0 {
		t.Error("the advice has not settled")
	}
}

package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// decisionLog records the scheduler's decisions about regions.
type decisionLog struct {
	byID map[uint64]*metasrvpb.Decision
}

// add records decisions, and returns a description of each new decision and failure.
func (c *decisionLog) add(decisions []*metasrvpb.Decision) (descriptions []string) {
	if c.byID == nil {
		c.byID = map[uint64]*metasrvpb.Decision{}
	}
	slices.SortFunc(decisions, func(a, b *metasrvpb.Decision) int { return cmp.Compare(a.GetDecisionId(), b.GetDecisionId()) })
	for _, d := range decisions {
		if d.GetRegionId() == 0 {
			continue // skip decisions to add or remove datanodes
		}
		if c.byID[d.GetDecisionId()] == nil {
			descriptions = append(descriptions, describeDecision(d))
		}
		if d.GetState() == metasrvpb.DecisionState_DECISION_STATE_FAILED && c.byID[d.GetDecisionId()].GetState() != d.GetState() {
			descriptions = append(descriptions, fmt.Sprintf("decision %d has failed: %s", d.GetDecisionId(), d.GetNote()))
		}
		c.byID[d.GetDecisionId()] = d
	}
	return descriptions
}

// executionSpans returns the execution interval of each finished decision.
func (c *decisionLog) executionSpans() []timeSpan {
	var spans []timeSpan
	for _, d := range c.byID {
		if d.GetStartedAtMs() > 0 && d.GetEndedAtMs() > 0 {
			spans = append(spans, timeSpan{time.UnixMilli(d.GetStartedAtMs()), time.UnixMilli(d.GetEndedAtMs())})
		}
	}
	return spans
}

// describeDecision formats d's action and reason for printing.
func describeDecision(d *metasrvpb.Decision) string {
	region := fmt.Sprintf("region %s of %s", metasrv.RegionID(d.GetRegionId()), d.GetTableName().GetTableName())
	what := fmt.Sprintf("split %s", region)
	switch d.GetKind() {
	case metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA:
		what = fmt.Sprintf("move a replica of %s from node %d to node %d", region, d.GetFromNodeId(), d.GetToNodeId())
	case metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER:
		what = fmt.Sprintf("make node %d the leader of %s, in place of node %d", d.GetToNodeId(), region, d.GetFromNodeId())
	}
	return fmt.Sprintf("decision %d: %s\n%10s%s", d.GetDecisionId(), what, "", strings.ReplaceAll(d.GetReason(), "; ", fmt.Sprintf("\n%10s", "")))
}

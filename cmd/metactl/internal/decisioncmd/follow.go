package decisioncmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// autoReviewerName is the reviewer and reporter name that "decision follow" records in
	// decisions.
	autoReviewerName = "metactl decision follow"
	// ordinalLabel is the label with the position of a datanode in its StatefulSet.
	ordinalLabel = "ordinal"

	capacityPolicy = metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY
)

func decisionFollowCommand(env *ctl.Env) *cobra.Command {
	var requireOrdinals bool
	cmd := &cobra.Command{
		Use: "follow", Args: usage.NoArgs(), Short: "Drain and undrain datanodes for an autoscaler",
		Long: `Does what an autoscaler on the metric metasrv_datanodes_wanted can't do. Run it every few minutes. It doesn't wait.

It accepts the advice to remove a datanode, and starts the drain. The metric falls when the datanode is drained. For the advice to
add a datanode, it undrains the datanode with the next ordinal, if that has come back drained.

It follows approved advice, and all advice if the policy capacity is in mode auto. Don't use it beside --platform-url.

For a StatefulSet, use --require-ordinals. The command then fails, and drains nothing, unless it knows which pod goes next.`,
		Example: "  metactl decision follow --require-ordinals",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return env.WithClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				advice, err := pendingScalingAdvice(ctx, c)
				if err != nil {
					return err
				}
				steps := make([]string, len(advice))
				for i, d := range advice {
					if d.Kind == metasrvpb.DecisionKind_DECISION_KIND_REMOVE_NODE {
						steps[i], err = applyRemoveNodeAdvice(ctx, c, d, requireOrdinals)
					} else {
						steps[i], err = applyAddNodeAdvice(ctx, c, d)
					}
					if err != nil {
						return err
					}
				}
				return env.PrintResponse(&metasrvpb.ListDecisionsResponse{Decisions: advice}, func(w *output.Printer) {
					for i, d := range advice {
						w.Printf("decision %d: %s\n", d.DecisionId, steps[i])
					}
					if len(advice) == 0 {
						w.Printf("there is no advice to follow\n")
					}
				})
			})
		},
	}
	cmd.Flags().BoolVar(&requireOrdinals, "require-ordinals", false, "drain a datanode only if all have distinct ordinals, and it has the highest")
	return cmd
}

// pendingScalingAdvice returns the pending add-datanode and remove-datanode decisions that need no
// manual approval.
func pendingScalingAdvice(ctx context.Context, c *client.Client) (advice []*metasrvpb.Decision, err error) {
	resp, err := c.Scheduler().GetScheduler(ctx, &metasrvpb.GetSchedulerRequest{})
	if err != nil || resp.GetSettings().GetPause() != nil {
		return nil, err
	}
	states := []metasrvpb.DecisionState{metasrvpb.DecisionState_DECISION_STATE_RUNNING, metasrvpb.DecisionState_DECISION_STATE_ADMITTED}
	if slices.ContainsFunc(resp.Policies, func(p *metasrvpb.PolicyStatus) bool {
		return p.Policy == capacityPolicy && p.Mode == metasrvpb.PolicyMode_POLICY_MODE_AUTO
	}) {
		states = append(states, metasrvpb.DecisionState_DECISION_STATE_PROPOSED)
	}
	for _, state := range states {
		list, err := c.Scheduler().ListDecisions(ctx, &metasrvpb.ListDecisionsRequest{Policy: capacityPolicy, State: state})
		if err != nil {
			return nil, err
		}
		advice = append(advice, list.Decisions...)
	}
	return slices.DeleteFunc(advice, func(d *metasrvpb.Decision) bool { return d.Kind == metasrvpb.DecisionKind_DECISION_KIND_REPLACE_NODE }), nil
}

// applyRemoveNodeAdvice accepts the remove-datanode decision d, and starts draining the node. It
// returns a status message.
func applyRemoveNodeAdvice(ctx context.Context, c *client.Client, d *metasrvpb.Decision, requireOrdinals bool) (string, error) {
	node, err := c.Cluster().GetNode(ctx, &metasrvpb.GetNodeRequest{NodeId: d.FromNodeId})
	if err != nil {
		return "", err
	}
	if node.GetNode().GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED {
		return fmt.Sprintf("node %d is drained, or being drained", d.FromNodeId), nil
	}
	if requireOrdinals {
		list, err := c.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{})
		if err != nil {
			return "", err
		}
		if err := checkIsLastPod(list.Nodes, d.FromNodeId); err != nil {
			return "", &failure.DeclinedError{Msg: fmt.Sprintf("decision %d: node %d is not drained: %v", d.DecisionId, d.FromNodeId, err)}
		}
	}
	if d.State == metasrvpb.DecisionState_DECISION_STATE_PROPOSED {
		review := &metasrvpb.ReviewDecisionRequest{DecisionId: d.DecisionId, Approve: true, Reviewer: autoReviewerName}
		if _, err := c.Scheduler().ReviewDecision(ctx, review); err != nil {
			return "", err
		}
	}
	if _, err := c.Scheduler().ReportDecision(ctx, &metasrvpb.ReportDecisionRequest{
		DecisionId: d.DecisionId, Outcome: metasrvpb.DecisionOutcome_DECISION_OUTCOME_ACCEPTED, Reporter: autoReviewerName,
	}); err != nil {
		return "", err
	}
	started, err := c.Cluster().StartProcedure(ctx, &metasrvpb.StartProcedureRequest{
		Reason:    fmt.Sprintf("decision %d", d.DecisionId),
		Procedure: &metasrvpb.StartProcedureRequest_DrainNode{DrainNode: &metasrvpb.DrainNode{NodeId: d.FromNodeId}},
	})
	return fmt.Sprintf("procedure %d drains node %d", started.GetProcedure().GetProcedureId(), d.FromNodeId), err
}

// applyAddNodeAdvice carries out the add-datanode decision d. A node that was scaled down earlier
// is still marked as drained when the autoscaler restarts it, so this function undrains it. It
// returns a status message.
func applyAddNodeAdvice(ctx context.Context, c *client.Client, d *metasrvpb.Decision) (string, error) {
	for req := (&metasrvpb.ListNodesRequest{}); ; {
		list, err := c.Cluster().ListNodes(ctx, req)
		if err != nil {
			return "", err
		}
		for _, n := range list.Nodes {
			if n.Drain == metasrvpb.NodeDrain_NODE_DRAIN_DRAINED && n.State == metasrvpb.NodeState_NODE_STATE_LIVE &&
				n.GetInfo().GetLabels()[ordinalLabel] == strconv.FormatUint(uint64(d.Datanodes), 10) {
				_, err := c.Cluster().UndrainNode(ctx, &metasrvpb.UndrainNodeRequest{NodeId: n.GetPeer().GetId()})
				return fmt.Sprintf("node %d gets replicas again", n.GetPeer().GetId()), err
			}
		}
		if req.PageToken = list.NextPageToken; req.PageToken == "" {
			return "it waits for the autoscaler to start a datanode", nil
		}
	}
}

package main

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/await"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func parseNodeID(s string) (uint64, error) {
	id, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return 0, usagef("%q is not the id of a node, which is a number", s)
	}
	return id, nil
}

// newNodeCommand returns a command that starts a procedure on one node.
func (a *app) newNodeCommand(use, short, long string, set func(node uint64, req *metasrvpb.StartProcedureRequest)) *cobra.Command {
	cmd := &cobra.Command{
		Use: use + " ID", Args: expectArgs(cobra.ExactArgs(1), "the id of a node"), Short: short, Long: long,
		ValidArgsFunction: a.completeNodes,
	}
	return a.newProcedureCommand(cmd, func(args []string) (*metasrvpb.StartProcedureRequest, error) {
		id, err := parseNodeID(args[0])
		if err != nil {
			return nil, err
		}
		req := &metasrvpb.StartProcedureRequest{}
		set(id, req)
		return req, nil
	})
}

func (a *app) nodeDrainCommand() *cobra.Command {
	cmd := a.newNodeCommand("drain", "Move everything away from a node",
		`Moves all replicas away from a node, so that it can be stopped. The node gets no new replicas. Other in-sync replicas become the
leaders of its regions. Clients go on reading and writing.

Afterwards, the node stays drained. "metactl node remove" forgets it, and "metactl node undrain" lets it have replicas again.`,
		func(node uint64, req *metasrvpb.StartProcedureRequest) {
			req.Procedure = &metasrvpb.StartProcedureRequest_DrainNode{DrainNode: &metasrvpb.DrainNode{NodeId: node}}
		})
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if id, err := parseNodeID(args[0]); err == nil {
			a.warnIfNodeDown(cmd.Context(), id)
		}
		return run(cmd, args)
	}
	cmd.Example = "  metactl node drain 3 --reason 'new disk' --wait"
	return cmd
}

// warnIfNodeDown prints a warning if the node that is about to be drained is down.
func (a *app) warnIfNodeDown(ctx context.Context, id uint64) {
	_ = a.withClientTimeout(ctx, func(ctx context.Context, c *client.Client) error { // the drain itself reports errors
		resp, err := c.Cluster().GetNode(ctx, &metasrvpb.GetNodeRequest{NodeId: id})
		if n := resp.GetNode(); n.GetState() == metasrvpb.NodeState_NODE_STATE_DOWN {
			last := lastHeartbeatText(n)
			if last == output.EmptyCell {
				last = "before the metasrv leader took over"
			}
			a.err.Printf("Node %d is down. Its last heartbeat was %s. A drain copies its replicas from other nodes.\n"+
				"If it does not come back, remove it after that: metactl node remove %d\n", id, last, id)
		}
		return err
	})
}

func (a *app) nodeUndrainCommand() *cobra.Command {
	return a.withWait("the drain has ended", &cobra.Command{
		Use: "undrain ID", Args: expectArgs(cobra.ExactArgs(1), "the id of a node"),
		Short:             "Let a node have replicas again",
		Long:              "Lets a node have replicas again, and ends its drain. Moved replicas stay at their new place.",
		Example:           "  metactl node undrain 3",
		ValidArgsFunction: a.completeNodes,
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := parseNodeID(args[0])
			if err != nil {
				return err
			}
			a.completion = await.Undrain(id)
			return a.withClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				resp, err := c.Cluster().UndrainNode(ctx, &metasrvpb.UndrainNodeRequest{NodeId: id})
				if err != nil {
					return err
				}
				return a.printResponse(resp, func(w *output.Printer) { w.Printf("node %d gets replicas again\n", id) })
			})
		},
	})
}

func (a *app) nodeRemoveCommand() *cobra.Command {
	r := &metasrvpb.RemoveNode{}
	cmd := a.newNodeCommand("remove", "Forget a node that is drained or dead",
		`Removes a node forever. Its id can't be used again. The node must be drained.

--force removes a node that is down and not drained. Its replicas are rebuilt on other nodes, from the remaining ones. That is
refused if the node has the last in-sync replica of a region. Then start the node again with its disk, under the same id. If the
disk is lost forever, add --accept-data-loss, and use "metactl region recover" for the tables that the command names.
First make sure that its process has ended: a node that is only cut off may still accept writes.`,
		func(node uint64, req *metasrvpb.StartProcedureRequest) {
			r.NodeId = node
			req.Procedure = &metasrvpb.StartProcedureRequest_RemoveNode{RemoveNode: r}
		})
	cmd.Flags().BoolVar(&r.Force, "force", false, "remove a node that is down and not drained")
	cmd.Flags().BoolVar(&r.AcceptDataLoss, "accept-data-loss", false, "with --force: remove it even if it has the last in-sync replica of a region")
	cmd.Example = "  metactl node remove 3"
	return cmd
}

func (a *app) tableSetReplicasCommand() *cobra.Command {
	set := &metasrvpb.SetTableReplicas{}
	cmd := &cobra.Command{
		Use: "set-replicas NAME N", Args: expectArgs(cobra.ExactArgs(2), "the name of a table and a number of replicas"),
		ValidArgsFunction: a.completeTables,
		Short:             "Change how many replicas the regions of a table have",
		Long: `Changes how many replicas each region of a table has, including the region leader. Replicas are added on other nodes, or removed.
The region leader is never removed.`,
		Example: "  metactl table set-replicas cpu 3",
	}
	return a.newProcedureCommand(cmd, func(args []string) (*metasrvpb.StartProcedureRequest, error) {
		name, err := a.parseTableArg(args[0])
		if err != nil {
			return nil, err
		}
		n, err := strconv.ParseUint(args[1], 10, 32)
		if err != nil || n == 0 {
			return nil, usagef("%q is not a number of replicas", args[1])
		}
		set.TableName, set.Replicas = tableNameToProto(name), uint32(n)
		return &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_SetTableReplicas{SetTableReplicas: set}}, nil
	})
}

// warnIfTooFewNodes warns if there are fewer datanodes than the requested number of replicas. It
// does nothing if it can't count them.
func (a *app) warnIfTooFewNodes(ctx context.Context, replicas uint64) {
	_ = a.withClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
		resp, err := c.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, Limit: 1000})
		if err != nil || resp.GetNextPageToken() != "" {
			return err
		}
		able := uint64(0)
		for _, n := range resp.GetNodes() {
			if n.GetState() != metasrvpb.NodeState_NODE_STATE_DOWN && n.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED && n.GetInfo().GetGroup() == "" {
				able++
			}
		}
		if able < replicas {
			a.err.Printf("Only %s can have replicas now, and a region has at most one replica on each.\n"+
				"The change waits for more datanodes until it is cancelled.\n", output.Plural(able, "datanode"))
		}
		return nil
	})
}

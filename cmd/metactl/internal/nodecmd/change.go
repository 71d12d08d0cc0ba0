package nodecmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/await"
	"github.com/metasrv/metasrv/cmd/metactl/internal/change"
	"github.com/metasrv/metasrv/cmd/metactl/internal/complete"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/procedurecmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// newNodeCommand returns a command that starts a procedure on one node.
func newNodeCommand(env *ctl.Env, use, short, long string, set func(node uint64, req *metasrvpb.StartProcedureRequest)) *cobra.Command {
	cmd := &cobra.Command{
		Use: use + " ID", Args: usage.Args(cobra.ExactArgs(1), "the id of a node"), Short: short, Long: long,
		ValidArgsFunction: complete.Nodes(env),
	}
	return procedurecmd.NewStarter(env, cmd, func(args []string) (*metasrvpb.StartProcedureRequest, error) {
		id, err := parse.NodeID(args[0])
		if err != nil {
			return nil, err
		}
		req := &metasrvpb.StartProcedureRequest{}
		set(id, req)
		return req, nil
	})
}

func nodeDrainCommand(env *ctl.Env) *cobra.Command {
	cmd := newNodeCommand(env, "drain", "Move everything away from a node",
		`Moves all replicas away from a node, so that it can be stopped. The node gets no new replicas. Other in-sync replicas become the
leaders of its regions. Clients go on reading and writing.

Afterwards, the node stays drained. "metactl node remove" forgets it, and "metactl node undrain" lets it have replicas again.`,
		func(node uint64, req *metasrvpb.StartProcedureRequest) {
			req.Procedure = &metasrvpb.StartProcedureRequest_DrainNode{DrainNode: &metasrvpb.DrainNode{NodeId: node}}
		})
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if id, err := parse.NodeID(args[0]); err == nil {
			warnIfNodeDown(cmd.Context(), env, id)
		}
		return run(cmd, args)
	}
	cmd.Example = "  metactl node drain 3 --reason 'new disk' --wait"
	return cmd
}

// warnIfNodeDown prints a warning if the node that is about to be drained is down.
func warnIfNodeDown(ctx context.Context, env *ctl.Env, id uint64) {
	_ = env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) error { // the drain itself reports errors
		resp, err := c.Cluster().GetNode(ctx, &metasrvpb.GetNodeRequest{NodeId: id})
		if n := resp.GetNode(); n.GetState() == metasrvpb.NodeState_NODE_STATE_DOWN {
			last := describe.LastHeartbeat(n)
			if last == output.EmptyCell {
				last = "before the metasrv leader took over"
			}
			env.Err.Printf("Node %d is down. Its last heartbeat was %s. A drain copies its replicas from other nodes.\n"+
				"If it does not come back, remove it after that: metactl node remove %d\n", id, last, id)
		}
		return err
	})
}

func nodeUndrainCommand(env *ctl.Env) *cobra.Command {
	return change.WithWait(env, "the drain has ended", &cobra.Command{
		Use: "undrain ID", Args: usage.Args(cobra.ExactArgs(1), "the id of a node"),
		Short:             "Let a node have replicas again",
		Long:              "Lets a node have replicas again, and ends its drain. Moved replicas stay at their new place.",
		Example:           "  metactl node undrain 3",
		ValidArgsFunction: complete.Nodes(env),
		RunE: ctl.RunWithID(parse.NodeID, func(ctx context.Context, id uint64) error {
			env.Completion = await.Undrain(id)
			req := &metasrvpb.UndrainNodeRequest{NodeId: id}
			return ctl.PrintRPC(ctx, env, metasrvpb.NewClusterClient, metasrvpb.ClusterClient.UndrainNode, req,
				func(w *output.Printer, _ *metasrvpb.UndrainNodeResponse) {
					w.Printf("node %d gets replicas again\n", id)
				})
		}),
	})
}

func nodeRemoveCommand(env *ctl.Env) *cobra.Command {
	r := &metasrvpb.RemoveNode{}
	cmd := newNodeCommand(env, "remove", "Forget a node that is drained or dead",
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

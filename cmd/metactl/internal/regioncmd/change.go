package regioncmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/complete"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/procedurecmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func regionGetCommand(env *ctl.Env) *cobra.Command {
	return &cobra.Command{
		Use: "get REGION", Args: usage.Args(cobra.ExactArgs(1), parse.RegionArgHelp),
		Short:             "Show one region with its replicas, problems and procedures",
		Long:              "Shows one region with its replicas.\n\n" + describe.RegionHelp,
		Example:           "  metactl region get 1024/0",
		ValidArgsFunction: complete.Regions(env),
		RunE: ctl.RunWithID(parse.RegionID, func(ctx context.Context, id uint64) error {
			req := &metasrvpb.GetRegionRequest{Header: env.ReadHeader(), RegionId: id}
			return ctl.PrintRPC(ctx, env, metasrvpb.NewClusterClient, metasrvpb.ClusterClient.GetRegion, req, printRegion)
		}),
	}
}

func printRegion(w *output.Printer, resp *metasrvpb.GetRegionResponse) {
	r := resp.GetRegion()
	g := output.NewGrid(w)
	g.Row("Region", metasrv.RegionID(r.RegionId).String())
	g.Row("Table", describe.TableName(r.GetTableName()))
	g.Row("State", output.EnumName(r.TableState, "TABLE_STATE_"))
	g.Row("Leader epoch", output.Number(r.LeaderEpoch))
	g.Row("Conf version", output.Number(r.ConfVersion))
	g.Row("Problem", r.Problem)
	if p := resp.GetProcedure(); p != nil {
		g.Row("Procedure", fmt.Sprintf("%d: %s, %s", p.ProcedureId, procedurecmd.Kind(p), procedurecmd.Step(p)))
	}
	g.Flush()
	w.Printf("\n")
	g = output.NewGrid(w, "REPLICA", "NODE", "ROLE", "IN SYNC", "ROWS", "SIZE")
	for _, rep := range r.Replicas {
		inSync := "no"
		switch {
		case rep.Lost:
			inSync = "lost"
		case rep.InSync:
			inSync = "yes"
		case rep.GetEligible():
			inSync = "eligible"
		}
		rows, bytes := output.EmptyCell, output.EmptyCell
		if stat := rep.GetStat(); stat != nil {
			rows, bytes = output.Number(stat.ApproximateRows), output.Size(stat.ApproximateSize)
		}
		g.Row(output.Number(rep.ReplicaId), describe.Node(rep.Peer), output.EnumName(rep.Role, "REPLICA_ROLE_"), inSync, rows, bytes)
	}
	g.Flush()
}

// newRegionCommand returns a command that starts a procedure on one region.
func newRegionCommand(env *ctl.Env, use, short, long string, set func(region uint64, req *metasrvpb.StartProcedureRequest)) *cobra.Command {
	cmd := &cobra.Command{
		Use: use + " REGION", Args: usage.Args(cobra.ExactArgs(1), parse.RegionArgHelp), Short: short, Long: long,
		ValidArgsFunction: complete.Regions(env),
	}
	return procedurecmd.NewStarter(env, cmd, func(args []string) (*metasrvpb.StartProcedureRequest, error) {
		id, err := parse.RegionID(args[0])
		if err != nil {
			return nil, err
		}
		req := &metasrvpb.StartProcedureRequest{}
		set(id, req)
		return req, nil
	})
}

func regionMigrateCommand(env *ctl.Env) *cobra.Command {
	m := &metasrvpb.MigrateRegion{}
	cmd := newRegionCommand(env, "migrate", "Move a replica of a region to another node",
		`Moves a replica of a region to another node. First, a new replica is created there. When it is in sync, it takes over the role of
the old one, which is then removed. Until the new replica leads the region, "metactl procedure cancel" can undo the move.`,
		func(region uint64, req *metasrvpb.StartProcedureRequest) {
			m.RegionId = region
			req.Procedure = &metasrvpb.StartProcedureRequest_MigrateRegion{MigrateRegion: m}
		})
	cmd.Flags().Uint64Var(&m.FromNodeId, "from", 0, "`ID` node that has the replica; default: the node of the region leader")
	cmd.Flags().Uint64Var(&m.ToNodeId, "to", 0, "`ID` node that gets the replica; default: the best one")
	cmd.Example = "  metactl region migrate 1024/0 --from 1 --to 3"
	return cmd
}

func regionTransferLeaderCommand(env *ctl.Env) *cobra.Command {
	t := &metasrvpb.TransferRegionLeader{}
	cmd := newRegionCommand(env, "transfer-leader", "Make another in-sync replica the leader of a region",
		`Makes another replica the leader of a region. The replica must be in sync, so that it has every acknowledged row.`,
		func(region uint64, req *metasrvpb.StartProcedureRequest) {
			t.RegionId = region
			req.Procedure = &metasrvpb.StartProcedureRequest_TransferRegionLeader{TransferRegionLeader: t}
		})
	cmd.Flags().Uint64Var(&t.ToNodeId, "to", 0, "`ID` node of the new leader; default: the best one")
	cmd.Example = "  metactl region transfer-leader 1024/0 --to 2"
	return cmd
}

func regionAddReplicaCommand(env *ctl.Env) *cobra.Command {
	r := &metasrvpb.AddRegionReplica{}
	cmd := newRegionCommand(env, "add-replica", "Give a region one more replica",
		`Gives a region one more replica. For a lasting change, use "metactl table set-replicas".`,
		func(region uint64, req *metasrvpb.StartProcedureRequest) {
			r.RegionId = region
			req.Procedure = &metasrvpb.StartProcedureRequest_AddRegionReplica{AddRegionReplica: r}
		})
	cmd.Flags().Uint64Var(&r.NodeId, "node", 0, "`ID` node that gets the replica; default: the best one")
	cmd.Example = "  metactl region add-replica 1024/0 --node 4"
	return cmd
}

func regionRemoveReplicaCommand(env *ctl.Env) *cobra.Command {
	r := &metasrvpb.RemoveRegionReplica{}
	cmd := newRegionCommand(env, "remove-replica", "Remove a replica of a region",
		`Removes a replica of a region. If it leads the region, another one becomes the leader first. The last in-sync replica can't be removed.`,
		func(region uint64, req *metasrvpb.StartProcedureRequest) {
			r.RegionId = region
			req.Procedure = &metasrvpb.StartProcedureRequest_RemoveRegionReplica{RemoveRegionReplica: r}
		})
	cmd.Flags().Uint64Var(&r.NodeId, "node", 0, "`ID` node that has the replica (required)")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if r.NodeId == 0 {
			return usage.Errorf("--node is missing: the id of the node that has the replica")
		}
		leavesOne := leavesOneCopy(cmd.Context(), env, args[0], r.NodeId)
		err := run(cmd, args)
		if err == nil && leavesOne {
			env.Err.Printf("Warning: region %s keeps only one in-sync replica. The next failure or restart of its node stops the region.\n", args[0])
		}
		return err
	}
	cmd.Example = "  metactl region remove-replica 1024/0 --node 4"
	return cmd
}

// leavesOneCopy reports whether a region has two in-sync replicas, one of which is on node. It
// returns false after an error, because the answer is only for a warning.
func leavesOneCopy(ctx context.Context, env *ctl.Env, region string, node uint64) bool {
	id, err := parse.RegionID(region)
	if err != nil {
		return false
	}
	var inSync []uint64
	_ = env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
		resp, err := c.Cluster().GetRegion(ctx, &metasrvpb.GetRegionRequest{RegionId: id})
		for _, r := range resp.GetRegion().GetReplicas() {
			if r.GetInSync() {
				inSync = append(inSync, r.GetPeer().GetId())
			}
		}
		return err
	})
	return len(inSync) == 2 && slices.Contains(inSync, node)
}

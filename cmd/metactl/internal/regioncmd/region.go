// Package regioncmd implements "metactl region", which shows, moves, splits, merges and recovers
// regions.
package regioncmd

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/complete"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/decisioncmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/loadcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/tablearg"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/cmd/metactl/internal/verify"
	"github.com/metasrv/metasrv/internal/plural"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// New returns the command "metactl region".
func New(env *ctl.Env) *cobra.Command {
	req := &metasrvpb.ListRegionsRequest{}
	list := &cobra.Command{
		Use: "list [TABLE]", Aliases: []string{"ls"},
		Args:              usage.Args(cobra.MaximumNArgs(1), "at most the name of a table"),
		ValidArgsFunction: complete.Tables(env),
		Short:             "List the regions of one table, or of all, with their replicas",
		Long:              "Lists the regions of one table, or of all, with their replicas.\n\n" + describe.RegionHelp,
		Example:           "  metactl region list --problem",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				name, err := tablearg.Parse(env, args[0])
				if err != nil {
					return err
				}
				req.TableName = tablearg.ToProto(name)
			}
			req.Header = env.ReadHeader()
			ofNode := cmd.Flags().Changed("node")
			return env.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				if ofNode {
					if err := checkNodeExists(ctx, env, c, req.NodeId); err != nil {
						return err
					}
				}
				return listRegions(ctx, env, c, req)
			})
		},
	}
	list.Flags().Uint64Var(&req.NodeId, "node", 0, "`ID` only regions with a replica on this node")
	list.Flags().BoolVar(&req.OnlyProblems, "problem", false, "only regions with a problem, and what it is")
	cmd := usage.Group("region", "Regions, the parts of tables", list, regionGetCommand(env), loadcmd.NewRegion(env),
		decisioncmd.NewRegionExplain(env), regionMigrateCommand(env), regionTransferLeaderCommand(env),
		regionAddReplicaCommand(env), regionRemoveReplicaCommand(env), regionSplitCommand(env), regionMergeCommand(env), regionRecoverCommand(env),
		regionVerifyCommand(env))
	cmd.Aliases = []string{"regions"}
	complete.NodeFlags(env, cmd)
	return cmd
}

// checkNodeExists lets a mistyped id yield an error rather than an empty list.
func checkNodeExists(ctx context.Context, env *ctl.Env, c *client.Client, id uint64) error {
	_, err := ctl.Call(ctx, env, c.Cluster().GetNode, &metasrvpb.GetNodeRequest{Header: env.ReadHeader(), NodeId: id})
	return err
}

func listRegions(ctx context.Context, env *ctl.Env, c *client.Client, req *metasrvpb.ListRegionsRequest) error {
	if env.Format != output.FormatJSON && !req.OnlyProblems {
		return ctl.PrintPagedList(ctx, env, regionTable(c, req))
	}
	l := output.PagedList[*metasrvpb.ListRegionsResponse]{
		Fetch: func(ctx context.Context, token string) (*metasrvpb.ListRegionsResponse, error) {
			req.PageToken, req.Limit = token, ctl.PageLimit(token)
			return c.Cluster().ListRegions(ctx, req)
		},
		Columns: func(*metasrvpb.ListRegionsResponse) []string { return []string{"REGION", "TABLE", "LEADER", "PROBLEM"} },
		Rows:    addProblemRows,
		Empty:   "no region has a problem",
	}
	if env.Stale {
		l.Empty = "no problem is known"
	}
	err := ctl.PrintPagedList(ctx, env, l)
	switch {
	case err != nil || !req.OnlyProblems:
	case env.Stale:
		env.Err.Printf("Only the metasrv leader knows which datanodes are silent. So problems may be missing: try again without --stale\n")
	case env.Format == output.FormatTable:
		warnIfHeartbeatsPending(ctx, env, c)
	}
	return err
}

// warnIfHeartbeatsPending warns that the problem list may be incomplete, if a new metasrv leader
// still lacks heartbeats from some nodes.
func warnIfHeartbeatsPending(ctx context.Context, env *ctl.Env, c *client.Client) {
	stats, err := ctl.Call(ctx, env, c.Cluster().Stats, &metasrvpb.StatsRequest{Header: env.ReadHeader()})
	if nodes := stats.GetUnknownNodes(); err == nil && nodes > 0 {
		env.Err.Printf("The metasrv leader is new, and has not heard %s yet. So problems may be missing: try again in some seconds\n",
			plural.Count(nodes, "node"))
	}
}

func addProblemRows(g *output.Grid, page *metasrvpb.ListRegionsResponse) {
	for _, r := range page.Regions {
		leader, _ := describe.LeaderAndFollowers(r)
		g.Row(metasrv.RegionID(r.RegionId).String(), describe.TableName(r.GetTableName()), describe.Replica(leader), r.Problem)
	}
}

// regionState returns the STATE column of r: the table state, plus "demoting" during a leader
// transfer.
func regionState(r *metasrvpb.RegionInfo) string {
	text := "public" // saves a lookup by reflection for nearly all regions
	if r.TableState != metasrvpb.TableState_TABLE_STATE_PUBLIC {
		text = output.EnumName(r.TableState, "TABLE_STATE_")
	}
	if r.Demoting {
		text += ", demoting"
	}
	return text
}

// maxVerifiedRegions is the number of regions that VerifyRegions accepts.
const maxVerifiedRegions = 256

func regionVerifyCommand(env *ctl.Env) *cobra.Command {
	table, run := "", verify.Run{}
	cmd := &cobra.Command{
		Use:   "verify [REGION...]",
		Short: "Compare the states of the replicas of regions",
		Long: `Makes all replicas of each region hash their states at the same log entry, and compares the hashes. That reads all their
data, while writes go on. The storage engine must offer a hash.

The exit code is 1 if replicas differ, or if not all were compared. "metactl status" names a replica that differs until it is rebuilt.`,
		Example: "  metactl region verify 1024/0\n  metactl region verify --table cpu", ValidArgsFunction: complete.Regions(env),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case (table != "") == (len(args) > 0):
				return usage.Errorf("either name regions, or select them with --table")
			case run.Parallel < 1 || run.Parallel > maxVerifiedRegions:
				return usage.Errorf("--parallel must be from 1 to %d", maxVerifiedRegions)
			case run.Wait < 0:
				return usage.Errorf("--wait must not be negative")
			}
			return verifyRegions(cmd.Context(), env, run, table, args)
		},
	}
	cmd.Flags().StringVar(&table, "table", "", "`NAME` the regions of this table")
	cmd.Flags().IntVar(&run.Parallel, "parallel", 16, "`N` regions are hashed at a time")
	cmd.Flags().DurationVar(&run.Wait, "wait", 30*time.Minute, "`DURATION` to wait for the hashes of a region")
	return cmd
}

// verifyRegions verifies the regions of table, or those in args.
func verifyRegions(ctx context.Context, env *ctl.Env, run verify.Run, table string, args []string) error {
	ids, err := parseRegionIDs(args)
	var name metasrv.TableName
	if table != "" {
		name, err = tablearg.Parse(env, table)
	}
	if err != nil {
		return err
	}
	return env.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		if table != "" {
			if ids, err = regionIDs(ctx, env, c, &metasrvpb.ListRegionsRequest{TableName: tablearg.ToProto(name)}); err != nil {
				return err
			}
		}
		run.Cluster, run.Timeout = c.Cluster(), env.Timeout
		all, err := run.Regions(ctx, ids)
		if err != nil && len(all.Regions) == 0 {
			return err
		}
		return cmp.Or(env.PrintResponse(all, func(w *output.Printer) { verify.Print(w, all.Regions) }), err, verify.Err(all.Regions))
	})
}

func parseRegionIDs(args []string) (ids []uint64, err error) {
	ids = make([]uint64, len(args))
	for i, arg := range args {
		if ids[i], err = parse.RegionID(arg); err != nil {
			return nil, err
		}
	}
	return ids, nil
}

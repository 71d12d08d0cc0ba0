package main

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/verify"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// regionHelp is the help text for the LEADER EPOCH and CONF VERSION columns.
const regionHelp = `LEADER EPOCH rises with each election of a region leader. Replicas refuse writes of a leader with a lower epoch.
CONF VERSION rises with each change of the region's replicas, or of its in-sync set.`

func (a *app) regionCommand() *cobra.Command {
	req := &metasrvpb.ListRegionsRequest{}
	list := &cobra.Command{
		Use: "list [TABLE]", Aliases: []string{"ls"},
		Args:              expectArgs(cobra.MaximumNArgs(1), "at most the name of a table"),
		ValidArgsFunction: a.completeTables,
		Short:             "List the regions of one table, or of all, with their replicas",
		Long:              "Lists the regions of one table, or of all, with their replicas.\n\n" + regionHelp,
		Example:           "  metactl region list --problem",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				name, err := a.parseTableArg(args[0])
				if err != nil {
					return err
				}
				req.TableName = tableNameToProto(name)
			}
			req.Header = a.readHeader()
			ofNode := cmd.Flags().Changed("node")
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				if ofNode {
					if err := a.checkNodeExists(ctx, c, req.NodeId); err != nil {
						return err
					}
				}
				return a.listRegions(ctx, c, req)
			})
		},
	}
	list.Flags().Uint64Var(&req.NodeId, "node", 0, "`ID` only regions with a replica on this node")
	list.Flags().BoolVar(&req.OnlyProblems, "problem", false, "only regions with a problem, and what it is")
	cmd := commandGroup("region", "Regions, the parts of tables", list, a.regionGetCommand(), a.regionLoadCommand(), a.regionExplainCommand(), a.regionMigrateCommand(), a.regionTransferLeaderCommand(),
		a.regionAddReplicaCommand(), a.regionRemoveReplicaCommand(), a.regionSplitCommand(), a.regionMergeCommand(), a.regionRecoverCommand(),
		a.regionVerifyCommand())
	cmd.Aliases = []string{"regions"}
	a.completeNodeFlags(cmd)
	return cmd
}

// checkNodeExists lets a mistyped id yield an error rather than an empty list.
func (a *app) checkNodeExists(ctx context.Context, c *client.Client, id uint64) error {
	_, err := withTimeout(ctx, a.timeout, func(ctx context.Context) (*metasrvpb.GetNodeResponse, error) {
		return c.Cluster().GetNode(ctx, &metasrvpb.GetNodeRequest{Header: a.readHeader(), NodeId: id})
	})
	return err
}

func (a *app) listRegions(ctx context.Context, c *client.Client, req *metasrvpb.ListRegionsRequest) error {
	if a.format != output.FormatJSON && !req.OnlyProblems {
		return printPagedList(ctx, a, regionTable(c, req))
	}
	l := output.PagedList[*metasrvpb.ListRegionsResponse]{
		Fetch: func(ctx context.Context, token string) (*metasrvpb.ListRegionsResponse, error) {
			req.PageToken, req.Limit = token, pageLimit(token)
			return c.Cluster().ListRegions(ctx, req)
		},
		Columns: func(*metasrvpb.ListRegionsResponse) []string { return []string{"REGION", "TABLE", "LEADER", "PROBLEM"} },
		Rows:    addProblemRows,
		Empty:   "no region has a problem",
	}
	if a.stale {
		l.Empty = "no problem is known"
	}
	err := printPagedList(ctx, a, l)
	switch {
	case err != nil || !req.OnlyProblems:
	case a.stale:
		a.err.Printf("Only the metasrv leader knows which datanodes are silent. So problems may be missing: try again without --stale\n")
	case a.format == output.FormatTable:
		a.warnIfHeartbeatsPending(ctx, c)
	}
	return err
}

// warnIfHeartbeatsPending warns that the problem list may be incomplete, if a new metasrv leader
// still lacks heartbeats from some nodes.
func (a *app) warnIfHeartbeatsPending(ctx context.Context, c *client.Client) {
	stats, err := withTimeout(ctx, a.timeout, func(ctx context.Context) (*metasrvpb.StatsResponse, error) {
		return c.Cluster().Stats(ctx, &metasrvpb.StatsRequest{Header: a.readHeader()})
	})
	if nodes := stats.GetUnknownNodes(); err == nil && nodes > 0 {
		a.err.Printf("The metasrv leader is new, and has not heard %s yet. So problems may be missing: try again in some seconds\n", output.Plural(nodes, "node"))
	}
}

func addProblemRows(g *output.Grid, page *metasrvpb.ListRegionsResponse) {
	for _, r := range page.Regions {
		leader, _ := leaderAndFollowers(r)
		g.Row(metasrv.RegionID(r.RegionId).String(), tableName(r.GetTableName()), replicaText(leader), r.Problem)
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

// leaderAndFollowers returns the leader replica of r (nil if there is none), and a formatted list
// of the other replicas.
func leaderAndFollowers(r *metasrvpb.RegionInfo) (leader *metasrvpb.Replica, others string) {
	var texts []string
	for _, rep := range r.Replicas {
		if rep.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER {
			leader = rep
			continue
		}
		text := replicaText(rep)
		switch {
		case rep.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER:
			text += " learner"
		case !rep.InSync:
			text += " not in sync"
		}
		texts = append(texts, text)
	}
	return leader, strings.Join(texts, ", ")
}

func replicaText(r *metasrvpb.Replica) string {
	if r == nil {
		return "none"
	}
	if r.Lost {
		return nodeText(r.Peer) + " lost"
	}
	return nodeText(r.Peer)
}

// maxVerifiedRegions is the number of regions that VerifyRegions accepts.
const maxVerifiedRegions = 256

func (a *app) regionVerifyCommand() *cobra.Command {
	table, run := "", verify.Run{}
	cmd := &cobra.Command{
		Use:   "verify [REGION...]",
		Short: "Compare the states of the replicas of regions",
		Long: `Makes all replicas of each region hash their states at the same log entry, and compares the hashes. That reads all their
data, while writes go on. The storage engine must offer a hash.

The exit code is 1 if replicas differ, or if not all were compared. "metactl status" names a replica that differs until it is rebuilt.`,
		Example: "  metactl region verify 1024/0\n  metactl region verify --table cpu", ValidArgsFunction: a.completeRegions,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case (table != "") == (len(args) > 0):
				return usagef("either name regions, or select them with --table")
			case run.Parallel < 1 || run.Parallel > maxVerifiedRegions:
				return usagef("--parallel must be from 1 to %d", maxVerifiedRegions)
			case run.Wait < 0:
				return usagef("--wait must not be negative")
			}
			return a.verifyRegions(cmd.Context(), run, table, args)
		},
	}
	cmd.Flags().StringVar(&table, "table", "", "`NAME` the regions of this table")
	cmd.Flags().IntVar(&run.Parallel, "parallel", 16, "`N` regions are hashed at a time")
	cmd.Flags().DurationVar(&run.Wait, "wait", 30*time.Minute, "`DURATION` to wait for the hashes of a region")
	return cmd
}

// verifyRegions verifies the regions of table, or those in args.
func (a *app) verifyRegions(ctx context.Context, run verify.Run, table string, args []string) error {
	ids, err := parseRegionIDs(args)
	var name metasrv.TableName
	if table != "" {
		name, err = a.parseTableArg(table)
	}
	if err != nil {
		return err
	}
	return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
		if table != "" {
			if ids, err = a.regionIDs(ctx, c, &metasrvpb.ListRegionsRequest{TableName: tableNameToProto(name)}); err != nil {
				return err
			}
		}
		run.Cluster, run.Timeout = c.Cluster(), a.timeout
		all, err := run.Regions(ctx, ids)
		if err != nil && len(all.Regions) == 0 {
			return err
		}
		return cmp.Or(a.printResponse(all, func(w *output.Printer) { verify.Print(w, all.Regions) }), err, verify.Err(all.Regions))
	})
}

func parseRegionIDs(args []string) (ids []uint64, err error) {
	ids = make([]uint64, len(args))
	for i, arg := range args {
		if ids[i], err = parseRegionID(arg); err != nil {
			return nil, err
		}
	}
	return ids, nil
}

package main

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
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
		a.regionAddReplicaCommand(), a.regionRemoveReplicaCommand(), a.regionSplitCommand(), a.regionMergeCommand(), a.regionRecoverCommand())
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

// Package nodecmd implements "metactl node" and "metactl group", which manage nodes and groups of
// datanodes.
package nodecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/complete"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/loadcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/stopcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/mention"
	"github.com/metasrv/metasrv/internal/roundtrip"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const listHelp = `Lists datanodes and frontends. NAME is the node's label "name", if a node has one. If they report
their round trips, it also shows:

  ZONE      the node's label "zone"
  RTT       the round trip to the metasrv leader
  ZONE-RTT  the round trip to the few datanodes that a datanode pings, by their zone`

// New returns the command "metactl node".
func New(env *ctl.Env) *cobra.Command {
	role := ""
	list := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Args: usage.NoArgs(),
		Short:   "List datanodes and frontends with their state and load",
		Long:    listHelp,
		Example: "  metactl node list --role datanode",
		RunE: func(cmd *cobra.Command, _ []string) error {
			want, err := parseRole(role)
			if err != nil {
				return err
			}
			return env.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return listNodes(ctx, env, c, want)
			})
		},
	}
	list.Flags().StringVar(&role, "role", "", "`ROLE` only nodes with this role: datanode or frontend")
	get := &cobra.Command{
		Use: "get ID", Args: usage.Args(cobra.ExactArgs(1), "the id of a node"),
		Short:             "Show one node",
		Long:              "Shows one node, with its load and its capacity.\n\n" + describe.UnitsHelp,
		Example:           "  metactl node get 3",
		ValidArgsFunction: complete.Nodes(env),
		RunE: ctl.RunWithID(parse.NodeID, func(ctx context.Context, id uint64) error {
			req := &metasrvpb.GetNodeRequest{Header: env.ReadHeader(), NodeId: id}
			return ctl.PrintRPC(ctx, env, metasrvpb.NewClusterClient, metasrvpb.ClusterClient.GetNode, req, printNode)
		}),
	}
	cmd := usage.Group("node", "Datanodes and frontends", list, get, loadcmd.NewNode(env), stopcmd.NewNode(env),
		nodeDrainCommand(env), nodeUndrainCommand(env), nodeRemoveCommand(env))
	cmd.Aliases = []string{"nodes", "datanode", "datanodes"}
	return cmd
}

func parseRole(s string) (metasrvpb.NodeRole, error) {
	switch s {
	case "":
		return metasrvpb.NodeRole_NODE_ROLE_UNSPECIFIED, nil
	case "datanode":
		return metasrvpb.NodeRole_NODE_ROLE_DATANODE, nil
	case "frontend":
		return metasrvpb.NodeRole_NODE_ROLE_FRONTEND, nil
	}
	return 0, usage.Errorf("--role is %q; it can be datanode or frontend", s)
}

func listNodes(ctx context.Context, env *ctl.Env, c *client.Client, role metasrvpb.NodeRole) error {
	var unhealthy []*metasrvpb.Node
	nameByID := map[uint64]string{}
	err := ctl.PrintPagedList(ctx, env, output.PagedList[*metasrvpb.ListNodesResponse]{
		Fetch: func(ctx context.Context, token string) (*metasrvpb.ListNodesResponse, error) {
			return c.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{Header: env.ReadHeader(), Role: role, Limit: ctl.PageLimit(token), PageToken: token})
		},
		Columns: func(page *metasrvpb.ListNodesResponse) []string { return nodeColumns(page.Nodes) },
		Rows: func(g *output.Grid, page *metasrvpb.ListNodesResponse) {
			addNodeRows(g, page.Nodes)
			for _, n := range page.Nodes {
				nameByID[n.GetPeer().GetId()] = describe.NodeName(n)
				if n.GetProblem() != "" {
					unhealthy = append(unhealthy, n)
				}
			}
		},
	})
	if err == nil && len(unhealthy) > 0 {
		env.Out.Printf("\n")
		names := mention.NodeNames(func(id uint64) string { return nameByID[id] })
		for _, n := range unhealthy {
			env.Out.Printf("Node %s: %s\n", mention.NodeID(n.GetPeer().GetId(), describe.NodeName(n)), names.AddTo(n.GetProblem()))
		}
	}
	return err
}

func anyNodeInGroup(nodes []*metasrvpb.Node) bool {
	return slices.ContainsFunc(nodes, func(n *metasrvpb.Node) bool { return n.GetInfo().GetGroup() != "" })
}

func anyNodeHasStore(nodes []*metasrvpb.Node) bool {
	return slices.ContainsFunc(nodes, func(n *metasrvpb.Node) bool { return n.GetInfo().GetSharedStoreId() != 0 })
}

// nodeStoreText returns the location of a node's shared store, or else its id.
func nodeStoreText(info *metasrvpb.NodeInfo) string {
	if info.GetSharedStoreId() == 0 {
		return output.EmptyCell
	}
	return cmp.Or(info.GetSharedStoreLocation(), fmt.Sprint(info.GetSharedStoreId()))
}

func hasName(n *metasrvpb.Node) bool { return describe.NodeName(n) != "" }

func hasReservedStop(n *metasrvpb.Node) bool { return n.StopReservation != nil }

// nodeColumns returns the column headers of "node list". NAME, GROUP, STORE, the round trips and
// RESERVED-STOP are included only if some node has one.
func nodeColumns(nodes []*metasrvpb.Node) []string {
	columns := []string{"NODE"}
	if slices.ContainsFunc(nodes, hasName) {
		columns = append(columns, "NAME")
	}
	columns = append(columns, "ADDRESS", "ROLE")
	if anyNodeInGroup(nodes) {
		columns = append(columns, "GROUP")
	}
	if anyNodeHasStore(nodes) {
		columns = append(columns, "STORE")
	}
	columns = append(columns, "STATE", "HEARTBEAT", "REPLICAS", "LEADERS", "CPU", "MEMORY", "DISK", "VERSION")
	if slices.ContainsFunc(nodes, hasRoundTrips) {
		columns = append(columns, "ZONE", "RTT", "ZONE-RTT")
	}
	if slices.ContainsFunc(nodes, hasReservedStop) {
		columns = append(columns, "RESERVED-STOP")
	}
	return columns
}

func addNodeRows(g *output.Grid, nodes []*metasrvpb.Node) {
	grouped, shared := anyNodeInGroup(nodes), anyNodeHasStore(nodes)
	named := slices.ContainsFunc(nodes, hasName)
	measured := slices.ContainsFunc(nodes, hasRoundTrips)
	reserved := slices.ContainsFunc(nodes, hasReservedStop)
	for _, n := range nodes {
		row := []string{output.Number(n.GetPeer().GetId())}
		if named {
			row = append(row, describe.NodeName(n))
		}
		row = append(row, n.GetPeer().GetAddr(), describe.NodeRole(n))
		if grouped {
			row = append(row, n.GetInfo().GetGroup())
		}
		if shared {
			row = append(row, nodeStoreText(n.GetInfo()))
		}
		row = append(row, describe.NodeStatus(n), describe.LastHeartbeat(n), output.Number(n.Replicas), output.Number(n.RegionLeaders),
			describe.CPU(n.Stat), output.SizeOrNone(n.GetStat().GetMemoryUsedBytes()), output.SizeOrNone(n.GetStat().GetDiskUsedBytes()),
			cmp.Or(n.GetInfo().GetBuild(), n.GetInfo().GetVersion()))
		if measured {
			row = append(row, n.GetInfo().GetLabels()["zone"], roundtrip.Format(n.GetRoundTripUs()), zoneRoundTripsText(n))
		}
		if reserved {
			row = append(row, describe.Reservation(n.GetStopReservation()))
		}
		g.Row(row...)
	}
}

func printNode(w *output.Printer, resp *metasrvpb.GetNodeResponse) {
	g := output.NewGrid(w)
	for _, row := range nodeRows(resp.GetNode()) {
		g.Row(row[0], row[1])
	}
	g.Flush()
}

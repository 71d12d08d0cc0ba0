package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (a *app) nodeCommand() *cobra.Command {
	role := ""
	list := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Args: noArgs(),
		Short:   "List datanodes and frontends with their state and load",
		Example: "  metactl node list --role datanode",
		RunE: func(cmd *cobra.Command, _ []string) error {
			want, err := parseRole(role)
			if err != nil {
				return err
			}
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return a.listNodes(ctx, c, want)
			})
		},
	}
	list.Flags().StringVar(&role, "role", "", "`ROLE` only nodes with this role: datanode or frontend")
	get := &cobra.Command{
		Use: "get ID", Args: expectArgs(cobra.ExactArgs(1), "the id of a node"),
		Short:             "Show one node",
		Long:              "Shows one node, with its load and its capacity.\n\n" + unitsHelp,
		Example:           "  metactl node get 3",
		ValidArgsFunction: a.completeNodes,
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := strconv.ParseUint(args[0], 10, 64)
			if err != nil {
				return usagef("%q is not the id of a node, which is a number", args[0])
			}
			return a.withClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return a.getNode(ctx, c, id)
			})
		},
	}
	cmd := commandGroup("node", "Datanodes and frontends", list, get, a.nodeLoadCommand(), a.nodeOkToStopCommand(),
		a.nodeDrainCommand(), a.nodeUndrainCommand(), a.nodeRemoveCommand())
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
	return 0, usagef("--role is %q; it can be datanode or frontend", s)
}

func (a *app) listNodes(ctx context.Context, c *client.Client, role metasrvpb.NodeRole) error {
	var unhealthy []*metasrvpb.Node
	err := printPagedList(ctx, a, output.PagedList[*metasrvpb.ListNodesResponse]{
		Fetch: func(ctx context.Context, token string) (*metasrvpb.ListNodesResponse, error) {
			return c.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{Header: a.readHeader(), Role: role, Limit: pageLimit(token), PageToken: token})
		},
		Columns: func(page *metasrvpb.ListNodesResponse) []string { return nodeColumns(page.Nodes) },
		Rows: func(g *output.Grid, page *metasrvpb.ListNodesResponse) {
			addNodeRows(g, page.Nodes)
			for _, n := range page.Nodes {
				if n.GetProblem() != "" {
					unhealthy = append(unhealthy, n)
				}
			}
		},
	})
	if err == nil && len(unhealthy) > 0 {
		a.out.Printf("\n")
		for _, n := range unhealthy {
			a.out.Printf("Node %d: %s\n", n.GetPeer().GetId(), n.GetProblem())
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

// nodeColumns returns the column headers of "node list". GROUP and STORE are included only if some
// node has one.
func nodeColumns(nodes []*metasrvpb.Node) []string {
	columns := []string{"NODE", "ADDRESS", "ROLE"}
	if anyNodeInGroup(nodes) {
		columns = append(columns, "GROUP")
	}
	if anyNodeHasStore(nodes) {
		columns = append(columns, "STORE")
	}
	return append(columns, "STATE", "HEARTBEAT", "REPLICAS", "LEADERS", "CPU", "MEMORY", "DISK", "VERSION")
}

func addNodeRows(g *output.Grid, nodes []*metasrvpb.Node) {
	grouped, shared := anyNodeInGroup(nodes), anyNodeHasStore(nodes)
	for _, n := range nodes {
		row := []string{output.Number(n.GetPeer().GetId()), n.GetPeer().GetAddr(), nodeRole(n)}
		if grouped {
			row = append(row, n.GetInfo().GetGroup())
		}
		if shared {
			row = append(row, nodeStoreText(n.GetInfo()))
		}
		g.Row(append(row, nodeStatusText(n), lastHeartbeatText(n), output.Number(n.Replicas), output.Number(n.RegionLeaders),
			cpuText(n.Stat), sizeOrNone(n.GetStat().GetMemoryUsedBytes()), sizeOrNone(n.GetStat().GetDiskUsedBytes()), n.GetInfo().GetVersion())...)
	}
}

func (a *app) getNode(ctx context.Context, c *client.Client, id uint64) error {
	resp, err := c.Cluster().GetNode(ctx, &metasrvpb.GetNodeRequest{Header: a.readHeader(), NodeId: id})
	if err != nil {
		return err
	}
	n := resp.GetNode()
	return a.printResponse(resp, func(w *output.Printer) {
		g := output.NewGrid(w)
		for _, row := range nodeRows(n) {
			g.Row(row[0], row[1])
		}
		g.Flush()
	})
}

func nodeRole(n *metasrvpb.Node) string {
	role := n.GetInfo().GetRole()
	if role == metasrvpb.NodeRole_NODE_ROLE_UNSPECIFIED {
		role = metasrvpb.NodeRole_NODE_ROLE_DATANODE
	}
	s := output.EnumName(role, "NODE_ROLE_")
	if n.GetLegacy() {
		s += " (GreptimeDB protocol)"
	}
	return s
}

func nodeState(s metasrvpb.NodeState) string { return output.EnumName(s, "NODE_STATE_") }

// nodeStatusText formats the liveness and drain status of n, such as "live, drained".
func nodeStatusText(n *metasrvpb.Node) string {
	s := nodeState(n.GetState())
	if n.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED {
		s += ", " + output.EnumName(n.GetDrain(), "NODE_DRAIN_")
	}
	return s
}

func lastHeartbeatText(n *metasrvpb.Node) string {
	// An age of 0 without statistics means that no heartbeat has arrived yet.
	if n.GetLastHeartbeatAgeMs() == 0 && n.GetStat() == nil {
		return output.EmptyCell
	}
	return output.Ago(millisToDuration(n.GetLastHeartbeatAgeMs()))
}

func cpuText(s *metasrvpb.NodeStat) string {
	if s == nil {
		return output.EmptyCell
	}
	return fmt.Sprintf("%.0f%%", s.CpuUsage*100)
}

// sizeOrNone formats a byte count. It returns output.EmptyCell for 0, which means "not reported".
func sizeOrNone(n uint64) string {
	if n == 0 {
		return output.EmptyCell
	}
	return output.Size(n)
}

// formatKeyValues returns a map as a list of name=value, sorted by name.
func formatKeyValues(m map[string]string) string {
	var s []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		s = append(s, k+"="+m[k])
	}
	return strings.Join(s, ", ")
}

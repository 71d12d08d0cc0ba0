package nodecmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/await"
	"github.com/metasrv/metasrv/cmd/metactl/internal/change"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// NewGroup returns the command "metactl group".
func NewGroup(env *ctl.Env) *cobra.Command {
	list := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Args: usage.NoArgs(),
		Short: "List groups with their writers",
		Long: `Lists groups of datanodes that replicate among themselves. One node of a group is the writer, and has a lease. The others are
read-only. A * marks nodes that have all acknowledged writes. Only one of them can take over from the writer.`,
		Example: "  metactl group list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return env.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error { return listGroups(ctx, env, c) })
		},
	}
	loseWrites := false
	elect := &cobra.Command{
		Use: "elect GROUP NODE", Args: usage.Args(cobra.ExactArgs(2), "the name of a group and the id of a node"),
		Short: "Make another node the writer of a group",
		Long: `Makes another node the writer of a group. Before that, the current writer stops, or its lease ends. If the other node can't take
over, the current writer goes on. If a writer fails, metasrv elects another one automatically.`,
		Example: "  metactl group elect shard-1 5",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := parse.NodeID(args[1])
			if err != nil {
				return err
			}
			req := &metasrvpb.ElectGroupWriterRequest{Group: args[0], NodeId: id, LoseWrites: loseWrites}
			env.Completion = await.Writer(req.Group, id)
			return ctl.PrintRPC(cmd.Context(), env, metasrvpb.NewClusterClient, metasrvpb.ClusterClient.ElectGroupWriter, req,
				func(w *output.Printer, resp *metasrvpb.ElectGroupWriterResponse) { printElection(w, resp, req) })
		},
	}
	elect.Flags().BoolVar(&loseWrites, "lose-writes", false,
		"if the writer has failed: elect a node that is not in sync; acknowledged writes that it lacks are lost forever")
	return usage.Group("group", "Groups of datanodes that replicate among themselves", list, change.WithWait(env, "the node writes", elect))
}

func listGroups(ctx context.Context, env *ctl.Env, c *client.Client) error {
	var unhealthy []*metasrvpb.GroupInfo
	return ctl.PrintPagedList(ctx, env, output.PagedList[*metasrvpb.ListGroupsResponse]{
		Fetch: func(ctx context.Context, token string) (*metasrvpb.ListGroupsResponse, error) {
			return c.Cluster().ListGroups(ctx, &metasrvpb.ListGroupsRequest{Header: env.ReadHeader(), Limit: ctl.PageLimit(token), PageToken: token})
		},
		Columns: func(*metasrvpb.ListGroupsResponse) []string {
			return []string{"GROUP", "WRITER", "STATE", "EPOCH", "LEASE", "NODES"}
		},
		Rows: func(g *output.Grid, page *metasrvpb.ListGroupsResponse) {
			for _, info := range page.Groups {
				addGroupRow(g, info)
				if info.GetProblem() != "" {
					unhealthy = append(unhealthy, info)
				}
			}
		},
		Footer: func(w *output.Printer, _ *metasrvpb.ListGroupsResponse) {
			for _, info := range unhealthy {
				w.Printf("\nGroup %s: %s.\n", info.GetStatus().GetName(), info.GetProblem())
			}
		},
	})
}

func addGroupRow(g *output.Grid, info *metasrvpb.GroupInfo) {
	s := info.GetStatus()
	writer, lease := output.EmptyCell, output.EmptyCell
	if s.GetWriter() != nil {
		writer = describe.Node(s.GetWriter())
	}
	if info.GetLeaseLeftMs() > 0 {
		lease = output.Duration(output.Millis(info.GetLeaseLeftMs()))
	}
	g.Row(s.GetName(), writer, groupState(info), output.Number(s.GetEpoch()), lease, groupNodesText(s))
}

// groupState returns the STATE column of "group list", such as "writing" or "no writer yet".
func groupState(info *metasrvpb.GroupInfo) string {
	switch {
	case info.GetSuccessor() != nil:
		return fmt.Sprintf("handing over to %d", info.GetSuccessor().GetId())
	case info.GetProblem() != "":
		return "problem"
	case info.GetStatus().GetWriter() == nil:
		return "no writer yet"
	case !info.GetWriting():
		return "taking over"
	}
	return "writing"
}

func groupNodesText(s *metasrvpb.GroupStatus) string {
	var nodes []string
	for _, m := range s.GetMembers() {
		text := output.Number(m.GetPeer().GetId())
		if m.GetInSync() {
			text += "*"
		}
		nodes = append(nodes, text)
	}
	return strings.Join(nodes, ", ")
}

func printElection(w *output.Printer, resp *metasrvpb.ElectGroupWriterResponse, req *metasrvpb.ElectGroupWriterRequest) {
	if successor := resp.GetGroup().GetSuccessor(); successor != nil {
		w.Printf("group %s is being handed over to node %d; see: metactl group list\n", req.Group, successor.GetId())
		return
	}
	w.Printf("node %d is the writer of group %s under epoch %d\n", req.NodeId, req.Group, resp.GetGroup().GetStatus().GetEpoch())
}

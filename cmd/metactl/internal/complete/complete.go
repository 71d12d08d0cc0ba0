// Package complete looks up the names of tables, nodes, regions and members for the shell
// completion of metactl.
package complete

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxCompletions limits the number of shell completion candidates.
const maxCompletions = 1000

// completionLookup looks up shell completion candidates that start with prefix, such as table
// names. On error it returns the partial result.
type completionLookup func(ctx context.Context, c *client.Client, prefix string) ([]cobra.Completion, error)

// completeFirstArg returns a function that completes a command's first argument by calling find. It
// offers no candidates if the cluster is unreachable.
func completeFirstArg(env *ctl.Env, find completionLookup) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) (names []cobra.Completion, _ cobra.ShellCompDirective) {
		if len(args) == 0 && env.Init(cmd) == nil {
			env.Timeout = min(env.Timeout, env.CompletionTimeout)
			_ = env.WithClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) (err error) {
				names, err = find(ctx, c, typed)
				return err
			})
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

// Nodes returns a function that completes the id of a node.
func Nodes(env *ctl.Env) cobra.CompletionFunc {
	return completeFirstArg(env, nodesWithPrefix)
}

// Regions returns a function that completes the id of a region.
func Regions(env *ctl.Env) cobra.CompletionFunc {
	return completeFirstArg(env, regionsWithPrefix)
}

// Members returns a function that completes the id of a member.
func Members(env *ctl.Env) cobra.CompletionFunc {
	return completeFirstArg(env, membersWithPrefix)
}

// NodeFlags registers node id completion for --node, --from and --to on the subcommands of
// group.
func NodeFlags(env *ctl.Env, group *cobra.Command) {
	for _, cmd := range group.Commands() {
		for _, flag := range []string{"node", "from", "to"} {
			if cmd.Flags().Lookup(flag) == nil {
				continue
			}
			// Ignore the error, which only occurs for an undefined flag.
			_ = cmd.RegisterFlagCompletionFunc(flag, func(cmd *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
				return Nodes(env)(cmd, nil, typed)
			})
		}
	}
}

// Tables returns a function that completes the name of a table.
func Tables(env *ctl.Env) cobra.CompletionFunc {
	return completeFirstArg(env, TablesWithPrefix)
}

// staleReadHeader returns the header of a stale read, so that completion works without a metasrv
// leader.
func staleReadHeader() *metasrvpb.RequestHeader {
	return &metasrvpb.RequestHeader{ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_STALE}
}

// addCompletion appends name and its description to names, if name starts with prefix.
func addCompletion(names []cobra.Completion, prefix, name, description string) []cobra.Completion {
	// Also skip names with control characters, because the shell splits candidates at newlines and
	// tabs.
	if len(names) == maxCompletions || !strings.HasPrefix(name, prefix) || cli.Sanitize(name) != name {
		return names
	}
	if description == "" {
		return append(names, name)
	}
	return append(names, cobra.CompletionWithDesc(name, cli.Sanitize(description)))
}

// TablesWithPrefix returns the full names of tables that start with prefix, at most maxCompletions.
func TablesWithPrefix(ctx context.Context, c *client.Client, prefix string) (names []cobra.Completion, err error) {
	req := &metasrvpb.ListTablesRequest{Header: staleReadHeader(), View: metasrvpb.TableView_TABLE_VIEW_NAME, Limit: 10 * maxCompletions, ByName: true}
	for {
		page, err := c.Catalog().ListTables(ctx, req)
		if err != nil {
			return names, err
		}
		for _, t := range page.GetTables() {
			names = addCompletion(names, prefix, describe.TableName(t.GetTableName()), "")
		}
		if req.PageToken = page.GetNextPageToken(); req.PageToken == "" || len(names) == maxCompletions {
			return names, nil
		}
	}
}

func nodesWithPrefix(ctx context.Context, c *client.Client, prefix string) (names []cobra.Completion, err error) {
	page, err := c.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{Header: staleReadHeader(), Limit: maxCompletions})
	for _, n := range page.GetNodes() {
		names = addCompletion(names, prefix, output.Number(n.GetPeer().GetId()), describe.NodeRole(n)+" at "+n.GetPeer().GetAddr())
	}
	return names, err
}

// regionsWithPrefix returns the region ids that start with prefix. It searches only the first page,
// because a cluster can have a million regions.
func regionsWithPrefix(ctx context.Context, c *client.Client, prefix string) (names []cobra.Completion, err error) {
	page, err := c.Cluster().ListRegions(ctx, &metasrvpb.ListRegionsRequest{Header: staleReadHeader(), Limit: maxCompletions})
	for _, r := range page.GetRegions() {
		names = addCompletion(names, prefix, metasrv.RegionID(r.GetRegionId()).String(), describe.TableName(r.GetTableName()))
	}
	return names, err
}

func membersWithPrefix(ctx context.Context, c *client.Client, prefix string) (names []cobra.Completion, err error) {
	resp, err := c.Cluster().ListMembers(ctx, &metasrvpb.ListMembersRequest{Header: staleReadHeader()})
	for _, m := range resp.GetMembers() {
		names = addCompletion(names, prefix, m.GetId(), m.GetRaftAddr())
	}
	return names, err
}

package main

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// maxCompletions limits the number of completions. A shell can't show more in a useful way.
	maxCompletions = 1000
	// completionTimeout limits how long a shell waits for them.
	completionTimeout = 2 * time.Second
)

// nameFinder returns the names of objects of the cluster that begin with a prefix. If an error
// occurs, it also returns the names that it has found before.
type nameFinder func(ctx context.Context, c *client.Client, prefix string) ([]cobra.Completion, error)

// complete returns the completion of a first argument. It completes nothing if the cluster can't be
// reached.
func (a *app) complete(find nameFinder) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) (names []cobra.Completion, _ cobra.ShellCompDirective) {
		if len(args) == 0 && a.prepare(cmd) == nil {
			a.timeout = min(a.timeout, a.completionTimeout)
			_ = a.withTimedClient(cmd.Context(), func(ctx context.Context, c *client.Client) (err error) {
				names, err = find(ctx, c, typed)
				return err
			})
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

// completeNodes completes the id of a node.
func (a *app) completeNodes(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return a.complete(nodesWithPrefix)(cmd, args, typed)
}

// completeRegions completes the id of a region.
func (a *app) completeRegions(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return a.complete(regionsWithPrefix)(cmd, args, typed)
}

// completeMembers completes the id of a member.
func (a *app) completeMembers(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return a.complete(membersWithPrefix)(cmd, args, typed)
}

// completeNodeFlags completes node ids for --node, --from and --to in the subcommands of a group.
func (a *app) completeNodeFlags(group *cobra.Command) {
	for _, cmd := range group.Commands() {
		for _, flag := range []string{"node", "from", "to"} {
			if cmd.Flags().Lookup(flag) == nil {
				continue
			}
			// It fails only if the flag doesn't exist.
			_ = cmd.RegisterFlagCompletionFunc(flag, func(cmd *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
				return a.completeNodes(cmd, nil, typed)
			})
		}
	}
}

// completeTables completes the name of a table.
func (a *app) completeTables(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return a.complete(tablesWithPrefix)(cmd, args, typed)
}

// staleHeader returns the header of a stale read, so that completion works without a metasrv
// leader.
func staleHeader() *metasrvpb.RequestHeader {
	return &metasrvpb.RequestHeader{ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_STALE}
}

// addCompletion adds a name with a description, if the name begins with a prefix.
func addCompletion(names []cobra.Completion, prefix, name, description string) []cobra.Completion {
	// The shell would take a line break or a tab for the end of the name.
	if len(names) == maxCompletions || !strings.HasPrefix(name, prefix) || cli.Plain(name) != name {
		return names
	}
	if description == "" {
		return append(names, name)
	}
	return append(names, cobra.CompletionWithDesc(name, cli.Plain(description)))
}

func tablesWithPrefix(ctx context.Context, c *client.Client, prefix string) (names []cobra.Completion, err error) {
	req := &metasrvpb.ListTablesRequest{Header: staleHeader(), View: metasrvpb.TableView_TABLE_VIEW_NAME, Limit: 10 * maxCompletions, ByName: true}
	for {
		page, err := c.Catalog().ListTables(ctx, req)
		if err != nil {
			return names, err
		}
		for _, t := range page.GetTables() {
			names = addCompletion(names, prefix, tableName(t.GetTableName()), "")
		}
		if req.PageToken = page.GetNextPageToken(); req.PageToken == "" || len(names) == maxCompletions {
			return names, nil
		}
	}
}

func nodesWithPrefix(ctx context.Context, c *client.Client, prefix string) (names []cobra.Completion, err error) {
	page, err := c.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{Header: staleHeader(), Limit: maxCompletions})
	for _, n := range page.GetNodes() {
		names = addCompletion(names, prefix, output.Number(n.GetPeer().GetId()), nodeRole(n)+" at "+n.GetPeer().GetAddr())
	}
	return names, err
}

// regionsWithPrefix looks only at the first regions, because a cluster can have a million of them.
func regionsWithPrefix(ctx context.Context, c *client.Client, prefix string) (names []cobra.Completion, err error) {
	page, err := c.Cluster().ListRegions(ctx, &metasrvpb.ListRegionsRequest{Header: staleHeader(), Limit: maxCompletions})
	for _, r := range page.GetRegions() {
		names = addCompletion(names, prefix, metasrv.RegionID(r.GetRegionId()).String(), tableName(r.GetTableName()))
	}
	return names, err
}

func membersWithPrefix(ctx context.Context, c *client.Client, prefix string) (names []cobra.Completion, err error) {
	resp, err := c.Cluster().ListMembers(ctx, &metasrvpb.ListMembersRequest{Header: staleHeader()})
	for _, m := range resp.GetMembers() {
		names = addCompletion(names, prefix, m.GetId(), m.GetRaftAddr())
	}
	return names, err
}

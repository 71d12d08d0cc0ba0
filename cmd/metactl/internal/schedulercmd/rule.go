package schedulercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/tablearg"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func schedulerRuleCommand(env *ctl.Env) *cobra.Command {
	list := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Args: usage.NoArgs(), Short: "List the placement rules",
		Example: "  metactl scheduler rule list",
		RunE:    func(cmd *cobra.Command, _ []string) error { return listRules(cmd.Context(), env) },
	}
	remove := &cobra.Command{
		Use: "remove NAME", Args: usage.Args(cobra.ExactArgs(1), "the name of a rule"),
		Short:   "Remove a placement rule",
		Example: "  metactl scheduler rule remove near-writers",
		RunE: func(cmd *cobra.Command, args []string) error {
			return configureScheduler(cmd.Context(), env, &metasrvpb.ConfigureSchedulerRequest{
				Change: &metasrvpb.ConfigureSchedulerRequest_RemoveRule{RemoveRule: args[0]},
			}, func(w *output.Printer, _ *metasrvpb.SchedulerSettings) { w.Printf("rule %s is removed\n", args[0]) })
		},
	}
	return usage.Group("rule", "Where replicas and region leaders should be, by the labels of datanodes", ruleSetCommand(env), remove, list)
}

func listRules(ctx context.Context, env *ctl.Env) error {
	req := &metasrvpb.GetSchedulerRequest{Header: env.ReadHeader()}
	return ctl.PrintRPC(ctx, env, metasrvpb.NewSchedulerClient, metasrvpb.SchedulerClient.GetScheduler, req,
		func(w *output.Printer, resp *metasrvpb.GetSchedulerResponse) { printPlacementRules(w, resp.Settings) })
}

func ruleSetCommand(env *ctl.Env) *cobra.Command {
	rule := &metasrvpb.PlacementRule{}
	var table, schema, catalog string
	var bind bool
	cmd := &cobra.Command{
		Use: "set NAME", Args: usage.Args(cobra.ExactArgs(1), "a name for the rule"),
		Short: "Add a placement rule, or replace the one with the same name",
		Long: `Adds a placement rule, or replaces the one with the same name. A rule is about all regions, or about the regions of a table, a schema
or a catalog. Policy "rules" moves replicas and region leaders to follow it.

"metactl node get ID" shows the labels of a datanode.`,
		Example: `  metactl scheduler rule set near-writers --table orders --leaders --require zone=a
  metactl scheduler rule set old-host --forbid host=h17
  metactl scheduler rule set zones --spread zone`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			rule.Name = args[0]
			if rule.TableName, err = parseRuleScope(env, table, schema, catalog); err != nil {
				return err
			}
			if bind {
				if err := bindRule(cmd.Context(), env, rule); err != nil {
					return err
				}
			}
			req := &metasrvpb.ConfigureSchedulerRequest{Change: &metasrvpb.ConfigureSchedulerRequest_Rule{Rule: rule}}
			if err := configureScheduler(cmd.Context(), env, req, printPlacementRules); err != nil {
				return err
			}
			warnUnknownRuleTargets(cmd.Context(), env, rule)
			return nil
		},
	}
	cmd.Flags().StringVar(&table, "table", "", "`NAME` only regions of this table")
	cmd.Flags().BoolVar(&bind, "bind", false, "follow the table of --table when it is renamed, and ignore later tables with its name")
	cmd.Flags().StringVar(&schema, "schema", "", "`NAME` only regions of this schema")
	cmd.Flags().StringVar(&catalog, "catalog", "", "`NAME` only regions of this catalog")
	cmd.MarkFlagsMutuallyExclusive("table", "schema", "catalog")
	cmd.Flags().BoolVar(&rule.Leaders, "leaders", false, "only region leaders")
	addLabelsFlag(cmd.Flags(), &rule.Require, "require", "`LABEL=VALUE,…` labels that the datanodes must have")
	addLabelsFlag(cmd.Flags(), &rule.Forbid, "forbid", "`LABEL=VALUE,…` labels that the datanodes must not have")
	cmd.Flags().StringVar(&rule.Spread, "spread", "", "`LABEL` put the replicas of a region on datanodes with different values of this label")
	return cmd
}

// bindRule gives rule the id of the table that it names.
func bindRule(ctx context.Context, env *ctl.Env, rule *metasrvpb.PlacementRule) error {
	if rule.GetTableName().GetTableName() == "" {
		return usage.Errorf("--bind needs --table")
	}
	return env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
		resp, err := c.Catalog().GetTable(ctx, &metasrvpb.GetTableRequest{TableName: rule.TableName})
		rule.TableId = resp.GetTable().GetId()
		return err
	})
}

// warnUnknownRuleTargets warns if rule references a table or label that doesn't exist. This is not
// an error, because the table or the datanodes may be added later.
func warnUnknownRuleTargets(ctx context.Context, env *ctl.Env, rule *metasrvpb.PlacementRule) {
	_ = env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) error { // best effort: the rule is already set
		if rule.GetTableName().GetTableName() != "" {
			_, err := c.Catalog().GetTable(ctx, &metasrvpb.GetTableRequest{TableName: rule.TableName})
			if errors.Is(err, metasrv.ErrTableNotFound) || errors.Is(err, metasrv.ErrSchemaNotFound) || errors.Is(err, metasrv.ErrCatalogNotFound) {
				env.Err.Printf("metactl: warning: there is no table %s; the rule waits for one of that name\n", ruleScopeText(rule.TableName))
			}
		}
		resp, err := c.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, Limit: 1000})
		if err != nil || resp.GetNextPageToken() != "" {
			return err
		}
		for _, label := range unknownLabels(rule, resp.GetNodes()) {
			env.Err.Printf("metactl: warning: no datanode has the label %s; see: metactl node get ID\n", label)
		}
		return nil
	})
}

// unknownLabels returns the labels that rule references but none of the given nodes has.
func unknownLabels(rule *metasrvpb.PlacementRule, nodes []*metasrvpb.Node) []string {
	unknown := map[string]bool{}
	for _, labels := range []map[string]string{rule.Require, rule.Forbid} {
		for name, value := range labels {
			unknown[name+"="+value] = true
		}
	}
	if rule.Spread != "" {
		unknown[rule.Spread] = true
	}
	for _, n := range nodes {
		for name, value := range n.GetInfo().GetLabels() {
			delete(unknown, name)
			delete(unknown, name+"="+value)
		}
	}
	return slices.Sorted(maps.Keys(unknown))
}

// parseRuleScope converts the --table, --schema or --catalog flag to the scope of a placement rule.
// nil means all regions.
func parseRuleScope(env *ctl.Env, table, schema, catalog string) (*metasrvpb.TableName, error) {
	switch {
	case table != "":
		name, err := tablearg.Parse(env, table)
		return tablearg.ToProto(name), err
	case schema != "":
		catalog, schema, err := parse.SchemaName(schema)
		return &metasrvpb.TableName{CatalogName: catalog, SchemaName: schema}, err
	case catalog != "":
		return &metasrvpb.TableName{CatalogName: catalog}, metasrv.ValidateName("catalog", catalog)
	}
	return nil, nil
}

// printPlacementRules prints the placement rules in s as a table.
func printPlacementRules(w *output.Printer, s *metasrvpb.SchedulerSettings) {
	if len(s.GetRules()) == 0 {
		w.Printf("there are no placement rules\n")
		return
	}
	g := output.NewGrid(w, "RULE", "REGIONS OF", "REPLICAS", "REQUIRE", "FORBID", "SPREAD OVER")
	for _, r := range s.GetRules() {
		replicas := "all"
		if r.Leaders {
			replicas = "leaders"
		}
		scope := ruleScopeText(r.TableName)
		if r.TableId != 0 {
			scope += fmt.Sprintf(" (bound to id %d)", r.TableId)
		}
		g.Row(r.Name, scope, replicas, output.KeyValues(r.Require), output.KeyValues(r.Forbid), r.Spread)
	}
	g.Flush()
}

func ruleScopeText(n *metasrvpb.TableName) string {
	parts := slices.DeleteFunc([]string{n.GetCatalogName(), n.GetSchemaName(), n.GetTableName()}, func(s string) bool { return s == "" })
	return cmp.Or(strings.Join(parts, "."), "all tables")
}

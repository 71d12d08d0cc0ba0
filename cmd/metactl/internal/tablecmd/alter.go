package tablecmd

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/tablearg"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/plural"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func tableAlterCommand(env *ctl.Env) *cobra.Command {
	req, yes := &metasrvpb.ChangeTableRequest{Header: &metasrvpb.RequestHeader{}}, false
	cmd := tablearg.NewCommand(env, "alter NAME", "Change the columns, the name or the options of a table",
		func(ctx context.Context, c *client.Client, name metasrv.TableName) error {
			req.TableName = tablearg.ToProto(name)
			req.TableId = tablearg.Pin(ctx, c, req.TableName, req.TableId)
			printWarnings(env, setWarnings(req.Changes)) // a mistyped key may be why the request fails
			unknown := unknownUnsetKeys(ctx, c, req)
			resp, err := c.Catalog().ChangeTable(ctx, req)
			if err != nil {
				return err
			}
			printWarnings(env, slices.Concat(resp.GetWarnings(), unsetWarnings(unknown, resp.GetTable())))
			return env.PrintResponse(resp, func(w *output.Printer) {
				for _, change := range req.Changes {
					// Scripts get one line for each change.
					if unset := change.GetUnsetOption(); unset != nil && w.Terminal && slices.Contains(unknown, unset.Key) {
						continue
					}
					w.Printf("%s.\n", describeTableChange(change))
				}
				if age := newTTL(req.Changes); age != "" {
					w.Printf("Rows that are older than %s will be deleted.\n", age)
				}
				t := resp.GetTable()
				w.Printf("Table %s has %s, and schema version %d.\n",
					describe.TableName(t.GetTableName()), plural.Count(len(t.GetSchema().GetColumns()), "column"), t.GetSchemaVersion())
			})
		})
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if len(req.Changes) == 0 {
			return usage.Errorf("name a change, such as --add-column NAME=TYPE or --set ttl=30d for 30 days")
		}
		for _, change := range req.Changes {
			if rename := change.GetRenameTable(); rename != nil {
				if err := checkNewTableName(cmd.Context(), env, args[0], rename.NewName); err != nil {
					return err
				}
			}
		}
		if !yes && slices.ContainsFunc(req.Changes, deletesData) {
			if req.TableId, err = confirmAlter(cmd.Context(), env, args[0], newTTL(req.Changes)); err != nil {
				return err
			}
		}
		return run(cmd, args)
	}
	cmd.Long = "Changes a table while clients read and write it. The flags can be repeated. They apply in their order, all or none.\n" +
		"Columns of the primary key, the time index and the partition rule can't be dropped or renamed.\n" +
		"The option ttl, such as 30d for 30 days, makes the datanodes delete older rows. The value forever keeps all rows.\n" +
		"Its units are s (seconds), m (minutes), h (hours), d (days), w (weeks) and y (years).\n" +
		"The options max_rcu_per_second and max_wcu_per_second limit the reads and the writes of the table, in capacity units."
	cmd.Example = "  metactl table alter cpu --add-column idle=float64 --rename-column usr=user\n  metactl table alter cpu --set ttl=30d"
	addChangeFlags(cmd, req)
	cmd.Flags().Uint64Var(&req.ExpectedSchemaVersion, "if-version", 0, "`NUMBER` change the table only if it has this schema version")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask before dropping a column or setting a ttl")
	return cmd
}

// checkNewTableName refuses a name that SQL can't tell from that of another table. If the tables
// can't be listed in time, it only warns.
func checkNewTableName(ctx context.Context, env *ctl.Env, arg, newName string) error {
	name, err := tablearg.Parse(env, arg)
	if err != nil {
		return err
	}
	var list *metasrvpb.ListTablesResponse
	err = env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) (err error) {
		list, err = c.ListTables(ctx, &metasrvpb.ListTablesRequest{
			CatalogName: name.Catalog, SchemaName: name.Schema, View: metasrvpb.TableView_TABLE_VIEW_SUMMARY,
		})
		return err
	})
	if err != nil {
		env.Err.Printf("warning: can't check whether another table's name differs from %q only in case\n", newName)
	}
	for _, t := range list.GetTables() {
		if other := t.GetTableName().GetTableName(); other != name.Table && other != newName && strings.EqualFold(other, newName) {
			return usage.Errorf("%q differs from table %q only in case. Choose another name", newName, other)
		}
	}
	return nil
}

func describeTableChange(c *metasrvpb.TableChange) output.SafeText {
	switch column := c.GetAddColumn().GetColumn(); {
	case c.GetAddColumn().GetPrimaryKey(): // it may have existed before
		return output.Textf("The primary key includes column %s", column.GetName())
	case column != nil:
		return output.Textf("Added column %s of type %s", column.Name, columnType(column))
	case c.GetDropColumn() != nil:
		return output.Textf("Dropped column %s", c.GetDropColumn().Name)
	case c.GetRenameColumn() != nil:
		return output.Textf("Renamed column %s to %s", c.GetRenameColumn().Name, c.GetRenameColumn().NewName)
	case c.GetRenameTable() != nil:
		return output.Textf("Renamed the table to %s", c.GetRenameTable().NewName)
	case c.GetMinInSyncReplicas() > 0:
		return output.Textf("Writes need %s", plural.Count(c.GetMinInSyncReplicas(), "in-sync replica"))
	case schema.IsMinInSync(c):
		return output.Textf("The table follows the cluster's min-in-sync-replicas")
	case c.GetSetOption() != nil:
		return output.Textf("Set option %s to %s", c.GetSetOption().Key, c.GetSetOption().Value)
	}
	return output.Textf("Unset option %s", c.GetUnsetOption().GetKey())
}

func deletesData(c *metasrvpb.TableChange) bool {
	return c.GetDropColumn() != nil || c.GetSetOption().GetKey() == schema.OptionTTL && c.GetSetOption().GetValue() != schema.Forever
}

// newTTL returns the time to live that changes set, in words. It returns "" if they set none.
func newTTL(changes []*metasrvpb.TableChange) (age string) {
	for _, c := range changes {
		if c.GetSetOption().GetKey() == schema.OptionTTL || c.GetUnsetOption().GetKey() == schema.OptionTTL {
			age = schema.DescribeTTL(c.GetSetOption().GetValue())
		}
	}
	return age
}

// confirmAlter asks before a change that deletes data. age is the result of newTTL.
func confirmAlter(ctx context.Context, env *ctl.Env, arg, age string) (id uint64, err error) {
	name, err := tablearg.Parse(env, arg)
	if err != nil {
		return 0, err
	}
	if !env.Interactive {
		setting := "setting a ttl"
		if age != "" {
			setting += " of " + age
		}
		return 0, usage.Errorf("dropping a column or %s deletes data, and the input is not a terminal. To change %s, add --yes", setting, name)
	}
	return confirmTable(ctx, env, name, func(table string) {
		if age != "" {
			env.Err.Printf("Rows that are older than %s will be deleted.\n", age)
		}
		env.Err.Printf("Dropped columns and expired rows of table %s can't be brought back.\nType %s to change it: ", table, name.Table)
	}, "nothing was changed")
}

func printWarnings(env *ctl.Env, warnings []string) {
	for _, text := range warnings {
		env.Err.Printf("metactl: warning: %s\n", text)
	}
}

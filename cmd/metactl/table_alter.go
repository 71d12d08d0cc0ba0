package main

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const columnTypes = "bool, int64, uint64, float64, string, bytes or timestamp"

func (a *app) tableAlterCommand() *cobra.Command {
	req, yes := &metasrvpb.ChangeTableRequest{Header: &metasrvpb.RequestHeader{}}, false
	cmd := a.newTableCommand("alter NAME", "Change the columns, the name or the options of a table",
		func(ctx context.Context, c *client.Client, name metasrv.TableName) error {
			req.TableName = tableNameToProto(name)
			resp, err := c.Catalog().ChangeTable(ctx, req)
			if err != nil {
				return err
			}
			return a.printResponse(resp, func(w *output.Printer) {
				t := resp.GetTable()
				w.Printf("Table %s has %s, and schema version %d.\n",
					tableName(t.GetTableName()), output.Plural(uint64(len(t.GetSchema().GetColumns())), "column"), t.GetSchemaVersion())
			})
		})
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(req.Changes) == 0 {
			return usagef("name a change, such as --add-column NAME=TYPE or --set ttl=30d")
		}
		if !yes && slices.ContainsFunc(req.Changes, deletesData) {
			if err := a.confirmAlter(args[0]); err != nil {
				return err
			}
		}
		return run(cmd, args)
	}
	cmd.Long = "Changes a table while clients read and write it. The flags can be repeated. They apply in their order, all or none.\n" +
		"Columns of the primary key, the time index and the partition rule can't be dropped or renamed.\n" +
		"The option ttl, such as 12h, 30d or forever, makes the datanodes delete older rows."
	cmd.Example = "  metactl table alter cpu --add-column idle=float64 --rename-column usr=user\n  metactl table alter cpu --set ttl=30d"
	addChangeFlags(cmd, req)
	cmd.Flags().Uint64Var(&req.ExpectedSchemaVersion, "if-version", 0, "`NUMBER` change the table only if it has this schema version")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask before dropping a column or setting a ttl")
	return cmd
}

// addChangeFlags adds flags that append to req.Changes, in the order of the command line.
func addChangeFlags(cmd *cobra.Command, req *metasrvpb.ChangeTableRequest) {
	single := func(flag, usage string, change func(string) *metasrvpb.TableChange) {
		cmd.Flags().Func(flag, usage, func(value string) error {
			req.Changes = append(req.Changes, change(value))
			return nil
		})
	}
	pair := func(flag, form, usage string, change func(left, right string) *metasrvpb.TableChange) {
		cmd.Flags().Func(flag, "`"+form+"` "+usage, func(value string) error {
			left, right, ok := strings.Cut(value, "=")
			if !ok {
				return usagef("write %s", form)
			}
			c := change(left, right)
			if column := c.GetAddColumn().GetColumn(); column != nil && column.Type == metasrvpb.DataType_DATA_TYPE_UNSPECIFIED {
				return usagef("the type must be %s", columnTypes)
			}
			req.Changes = append(req.Changes, c)
			return nil
		})
	}
	pair("add-column", "NAME=TYPE", "add a nullable column: "+columnTypes, func(name, kind string) *metasrvpb.TableChange {
		return schema.AddColumn(&metasrvpb.Column{Name: name, Type: metasrvpb.DataType(metasrvpb.DataType_value["DATA_TYPE_"+strings.ToUpper(kind)]), Nullable: true})
	})
	single("add-key-column", "`NAME` extend the primary key by a string, which is empty in the stored rows", schema.EnsureKeyColumn)
	single("drop-column", "`NAME` drop a column with its values", schema.DropColumn)
	pair("rename-column", "OLD=NEW", "rename a column", schema.RenameColumn)
	single("rename", "`NAME` rename the table within its schema", schema.RenameTable)
	pair("set", "KEY=VALUE", "set an option", schema.SetOption)
	single("unset", "`KEY` remove an option", schema.UnsetOption)
}

func deletesData(c *metasrvpb.TableChange) bool {
	return c.GetDropColumn() != nil || c.GetSetOption().GetKey() == schema.OptionTTL && c.GetSetOption().GetValue() != schema.Forever
}

func (a *app) confirmAlter(arg string) error {
	name, err := a.parseTableArg(arg)
	if err != nil {
		return err
	}
	if !a.interactive {
		return usagef("dropping a column or setting a ttl deletes data, and the input is not a terminal. To change %s, add --yes", name)
	}
	a.err.Printf("Dropped columns and expired rows of table %s can't be brought back.\nType %s to change it: ", name, name.Table)
	return a.confirm(name.Table, "nothing was changed")
}

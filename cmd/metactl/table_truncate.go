package main

import (
	"github.com/spf13/cobra"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (a *app) tableTruncateCommand() *cobra.Command {
	yes := false
	cmd := &cobra.Command{
		Use: "truncate NAME", Args: expectArgs(cobra.ExactArgs(1), "the name of a table"),
		Short: "Delete all rows of a table",
		Long: `Deletes all rows of a table, in all regions at one moment. The table keeps its id, columns and partition rule, and its regions get
new numbers. Neither "metactl table undrop" nor a restore brings the rows back.`,
		Example: "  metactl table truncate cpu --wait", ValidArgsFunction: a.completeTables,
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask")
	return a.newProcedureCommand(cmd, func(args []string) (*metasrvpb.StartProcedureRequest, error) {
		name, err := a.parseTableArg(args[0])
		switch {
		case err != nil || yes:
		case !a.interactive:
			err = usagef("a table is truncated only after a confirmation, and the input is not a terminal. To delete all rows of %s, add --yes", name)
		default:
			a.err.Printf("All rows of table %s will be deleted.\nType %s to truncate it: ", name, name.Table)
			err = a.confirm(name.Table, "nothing was deleted")
		}
		truncate := &metasrvpb.TruncateTable{TableName: tableNameToProto(name)}
		return &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_TruncateTable{TruncateTable: truncate}}, err
	})
}

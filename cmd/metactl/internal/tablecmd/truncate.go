package tablecmd

import (
	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/metactl/internal/complete"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/procedurecmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/tablearg"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func tableTruncateCommand(env *ctl.Env) *cobra.Command {
	yes := false
	cmd := &cobra.Command{
		Use: "truncate NAME", Args: usage.Args(cobra.ExactArgs(1), "the name of a table"),
		Short: "Delete all rows of a table",
		Long: `Deletes all rows of a table, in all regions at one moment. The table keeps its id, columns and partition rule, and its regions get
new numbers. "metactl table undrop" does not bring the rows back: only a "metactl table backup" has them. After a restore of an
older backup of metasrv, rows that a datanode has not deleted yet can reappear, but only through a command with --accept-data-loss.

A truncation usually takes less than a second. One that has not deleted the rows yet is given up if --wait is interrupted. Without
--wait, it is given up after a minute, or if the metasrv leader changes.`,
		Example: "  metactl table truncate cpu --wait", ValidArgsFunction: complete.Tables(env),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask")
	return procedurecmd.NewStarter(env, cmd, func(args []string) (*metasrvpb.StartProcedureRequest, error) {
		name, err := tablearg.Parse(env, args[0])
		truncate := &metasrvpb.TruncateTable{TableName: tablearg.ToProto(name)}
		switch {
		case err != nil || yes:
		case !env.Interactive:
			err = usage.Errorf("a table is truncated only after a confirmation, and the input is not a terminal. To delete all rows of %s, add --yes", name)
		default:
			truncate.TableId, err = confirmTable(cmd.Context(), env, name, func(table string) {
				env.Err.Printf("All rows of table %s will be deleted.\nType %s to truncate it: ", table, name.Table)
			}, "nothing was deleted")
		}
		return &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_TruncateTable{TruncateTable: truncate}}, err
	})
}

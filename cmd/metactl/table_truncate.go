package main

import (
	"context"
	"errors"
	"sync"

	"github.com/spf13/cobra"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (a *app) tableTruncateCommand() *cobra.Command {
	yes := false
	cmd := &cobra.Command{
		Use: "truncate NAME", Args: expectArgs(cobra.ExactArgs(1), "the name of a table"),
		Short: "Delete all rows of a table",
		Long: `Deletes all rows of a table, in all regions at one moment. The table keeps its id, columns and partition rule, and its regions get
new numbers. "metactl table undrop" does not bring the rows back, and backups of metasrv contain no rows. After a restore of an
older backup, rows that a datanode has not deleted yet can reappear, but only through a command with --accept-data-loss.

A truncation usually takes less than a second. One that has not deleted the rows yet is given up if --wait is interrupted. Without
--wait, it is given up after a minute, or if the metasrv leader changes.`,
		Example: "  metactl table truncate cpu --wait", ValidArgsFunction: a.completeTables,
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask")
	return a.newProcedureCommand(cmd, func(args []string) (*metasrvpb.StartProcedureRequest, error) {
		name, err := a.parseTableArg(args[0])
		truncate := &metasrvpb.TruncateTable{TableName: tableNameToProto(name)}
		switch {
		case err != nil || yes:
		case !a.interactive:
			err = usagef("a table is truncated only after a confirmation, and the input is not a terminal. To delete all rows of %s, add --yes", name)
		default:
			truncate.TableId, err = a.confirmTable(cmd.Context(), name, func(table string) {
				a.err.Printf("All rows of table %s will be deleted.\nType %s to truncate it: ", table, name.Table)
			}, "nothing was deleted")
		}
		return &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_TruncateTable{TruncateTable: truncate}}, err
	})
}

// awaitTruncation is awaitProcedure for a truncation that needs the confirmation of its caller.
func (a *app) awaitTruncation(ctx context.Context, id uint64) error {
	c, err := a.newClient()
	if err != nil {
		return err
	}
	defer c.Close()
	var confirmer sync.WaitGroup
	defer confirmer.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	confirmer.Go(func() { _ = c.AwaitTruncation(ctx, &metasrvpb.Procedure{ProcedureId: id}) }) // awaitProcedure reports the outcome
	err = a.awaitProcedure(ctx, id, true)
	if aborted, ok := errors.AsType[*waitAbortedError](err); ok {
		aborted.needsCaller = true
	}
	return err
}

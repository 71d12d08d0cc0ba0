package main

import (
	"database/sql"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/internal/security"
	"github.com/metasrv/metasrv/examples/tsdb/load"
)

func newLoadCommand() *cobra.Command {
	var addr string
	var units float64
	var files client.TLSFiles
	cmd := &cobra.Command{
		Use:   "load",
		Short: "Write rows at a constant rate, until Ctrl-C",
		Long: `load writes rows to the table ` + load.Table + ` of a frontend until Ctrl-C, so that you can see how a cluster follows its
load. The rate rises for a minute.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !(units > 0) {
				return &usageError{errors.New("--wcus must be above 0")}
			}
			connector, err := security.NewMySQLConnector(addr, "public", files)
			if err != nil {
				return &usageError{err}
			}
			db := sql.OpenDB(connector)
			defer db.Close()
			if err := db.PingContext(cmd.Context()); err != nil {
				return fmt.Errorf("connect to %s: %w", addr, err)
			}
			_, _ = fmt.Fprintf(cmd.OutOrStdout(), "writing %g WCU/s to the table %s; Ctrl-C ends it\n", units, load.Table)
			rows, err := load.Write(cmd.Context(), db, units)
			if err == nil {
				_, _ = fmt.Fprintf(cmd.OutOrStdout(), "%d rows were written\n", rows)
			}
			return err
		},
	}
	cmd.Flags().StringVar(&addr, "addr", "127.0.0.1:4002", "MySQL address of a frontend")
	addTLSFlags(cmd.Flags(), &files)
	cmd.Flags().Float64Var(&units, "wcus", 100, "write capacity units (KB) for each second, on all datanodes together")
	return cmd
}

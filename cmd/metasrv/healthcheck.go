package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/server"
)

// healthcheckTimeout is how long the member may take to respond.
const healthcheckTimeout = 10 * time.Second

func newHealthcheckCommand() *cobra.Command {
	var dataDir string
	cmd := &cobra.Command{
		Use:   "healthcheck",
		Short: "Check that the member on a data folder is alive",
		Long: `Checks that the member that runs on a data folder is alive. The exit code is 0 if it is, and 1 if the member should be restarted.
A member that has lost contact with the others, or whose disk is full, is alive: a restart wouldn't help.

Container images use the command as their health check. It finds the address of the member in the data folder, and needs no
certificate and no token.`,
		Example: `  metasrv healthcheck --data-dir /var/lib/metasrv`,
		Args:    noArgs,
	}
	cmd.Flags().StringVar(&dataDir, "data-dir", "", "`FOLDER` data folder of the member (required)")
	// Don't read the configuration file, so that an invalid file can't fail the health check of a
	// running member.
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := applyEnvironment(cmd.Flags()); err != nil {
			return err
		}
		if dataDir == "" {
			return &server.ConfigError{Flag: "data-dir", Message: "is required; name the data folder of the member"}
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), healthcheckTimeout)
		defer cancel()
		if err := server.CheckAlive(ctx, dataDir); err != nil {
			return err
		}
		_, err := fmt.Fprintln(cmd.OutOrStdout(), "the member is alive")
		return err
	}
	return cmd
}

package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// addCompletion adds the command that prints completion scripts. Arguments are completed with the
// names of files only where a command takes files.
func addCompletion(root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		if cmd.Name() != "completion" {
			completeFiles(cmd)
			continue
		}
		cmd.Short = "Print a script with which a shell completes commands"
		cmd.Long = fmt.Sprintf(`Prints a script with which a shell completes the commands and flags of %s. The help of each shell says how to load it.`, root.Name())
		cmd.Example = fmt.Sprintf("  source <(%s completion bash)", root.Name())
		// A shell loads the script when it starts, so this command must work without a cluster.
		cmd.PersistentPreRunE = func(*cobra.Command, []string) error { return nil }
		for _, shell := range cmd.Commands() {
			shell.Short = "Print the script for " + shell.Name()
			shell.Example = fmt.Sprintf("  %s > %s.%s", shell.CommandPath(), root.Name(), shell.Name())
		}
	}
}

func completeFiles(cmd *cobra.Command) {
	if cmd.ValidArgsFunction == nil && !strings.Contains(cmd.Use, "FILE") && !strings.Contains(cmd.Use, "LOCATION") {
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	for _, sub := range cmd.Commands() {
		completeFiles(sub)
	}
}

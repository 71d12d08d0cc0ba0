package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// addCompletion adds the command that prints shell completion scripts. It disables file name
// completion for commands without file arguments.
func addCompletion(root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		if cmd.Name() != "completion" {
			restrictFileCompletion(cmd)
			continue
		}
		cmd.Short = "Print a script with which a shell completes commands"
		cmd.Long = fmt.Sprintf(`Prints a script with which a shell completes the commands and flags of %s. The help of each shell says how to load it.`, root.Name())
		cmd.Example = fmt.Sprintf("  source <(%s completion bash)", root.Name())
		// Skip the root's setup hook: shells run this command at startup, so it must work without a
		// cluster.
		cmd.PersistentPreRunE = func(*cobra.Command, []string) error { return nil }
		for _, shell := range cmd.Commands() {
			shell.Short = "Print the script for " + shell.Name()
			shell.Example = fmt.Sprintf("  %s > %s.%s", shell.CommandPath(), root.Name(), shell.Name())
		}
	}
}

func restrictFileCompletion(cmd *cobra.Command) {
	if cmd.ValidArgsFunction == nil && !strings.Contains(cmd.Use, "FILE") && !strings.Contains(cmd.Use, "LOCATION") {
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	for _, sub := range cmd.Commands() {
		restrictFileCompletion(sub)
	}
}

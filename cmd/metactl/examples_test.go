package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// Each command has an example, whose arguments and flags exist.
func TestExamples(t *testing.T) {
	quoted := regexp.MustCompile(`'[^']*'|"[^"]*"`)
	for _, path := range commandPaths(newRoot()) {
		// The command line ends at a pipe, a redirection or a comment.
		line := regexp.MustCompile(`metactl ` + path + `([^|<>#\\\n]*)`)
		examples := line.FindAllStringSubmatch(quoted.ReplaceAllString(commandAt(newRoot(), path).Example, "text"), -1)
		if path != "help" && len(examples) == 0 {
			t.Errorf("metactl %s has no example", path)
		}
		for _, example := range examples {
			cmd := commandAt(newRoot(), path)
			err := cmd.ParseFlags(strings.Fields(example[1]))
			if err == nil {
				err = cmd.ValidateArgs(cmd.Flags().Args())
			}
			if err != nil {
				t.Errorf("%s: %v", example[0], err)
			}
		}
	}
}

// commandAt returns the command with a path, such as "node get". There must be one.
func commandAt(root *cobra.Command, path string) *cobra.Command {
	cmd, rest, err := root.Find(strings.Fields(path))
	if err != nil || len(rest) > 0 {
		panic("there is no command " + path)
	}
	return cmd
}

func TestNoFlagShowsTwoDefaults(t *testing.T) {
	twice := regexp.MustCompile(`(?im)^ +-.*[ (]default\b.*\(default .*`)
	commands := []*cobra.Command{newRoot()}
	for i := 0; i < len(commands); i++ {
		commands = append(commands, commands[i].Commands()...)
		for _, line := range twice.FindAllString(commands[i].UsageString(), -1) {
			t.Errorf("%s: %s", commands[i].CommandPath(), line)
		}
	}
}

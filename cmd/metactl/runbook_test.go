package main

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
)

// The commands in the runbooks exist, with their flags and arguments.
func TestCommandsInRunbooks(t *testing.T) {
	text, err := os.ReadFile("../../docs/alerts.md")
	if err != nil {
		t.Fatal(err)
	}
	commands := regexp.MustCompile("`metactl ([^`]+)`").FindAllStringSubmatch(string(text), -1)
	if len(commands) == 0 {
		t.Fatal("docs/alerts.md has no commands")
	}
	for _, found := range commands {
		if err := checkCommandLine(found[1]); err != nil {
			t.Errorf("metactl %s: %v", found[1], err)
		}
	}
}

// checkCommandLine returns an error if metactl has no command with such flags and arguments.
func checkCommandLine(line string) error {
	root := newRoot()
	cmd, rest, err := root.Find(strings.Fields(line))
	if err != nil {
		return err
	}
	if err := cmd.ParseFlags(rest); err != nil {
		return err
	}
	if !cmd.Runnable() {
		return errors.New("needs a subcommand")
	}
	return cmd.ValidateArgs(cmd.Flags().Args())
}

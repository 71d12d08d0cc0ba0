package main

import (
	"io"
	"regexp"
	"testing"

	"github.com/spf13/cobra"
)

func TestNoFlagShowsTwoDefaults(t *testing.T) {
	twice := regexp.MustCompile(`(?im)^ +-.*[ (]default\b.*\(default .*`)
	commands := []*cobra.Command{newCommand(io.Discard, io.Discard)}
	for i := 0; i < len(commands); i++ {
		commands = append(commands, commands[i].Commands()...)
		for _, line := range twice.FindAllString(commands[i].UsageString(), -1) {
			t.Errorf("%s: %s", commands[i].CommandPath(), line)
		}
	}
}

package main

import (
	"regexp"
	"strings"
	"testing"
)

// Each command has an example, whose arguments and flags exist.
func TestExamples(t *testing.T) {
	root := patientApp(streams{}).command(func(string) string { return "" })
	for _, path := range commandPaths(root) {
		if path != "help" && commandAt(root, path).Example == "" {
			t.Errorf("metactl %s has no example", path)
		}
	}
	quoted := regexp.MustCompile(`'[^']*'`)
	for path, example := range examples {
		args := strings.Fields(quoted.ReplaceAllString(example, "text"))[1:]
		cmd, args, err := root.Find(args)
		if err == nil {
			err = cmd.ParseFlags(args)
		}
		if err == nil {
			err = cmd.ValidateArgs(cmd.Flags().Args())
		}
		if err != nil || cmd != commandAt(root, path) {
			t.Errorf("%s: %v", example, err)
		}
	}
}

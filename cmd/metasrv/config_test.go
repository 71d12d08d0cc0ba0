package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

// Each flag of "metasrv server" is in the file that "metasrv config default" prints. A new flag is
// there by itself, if it is added in member.register.
func TestDefaultConfigHasEveryFlag(t *testing.T) {
	lines := map[string]string{}
	for _, found := range regexp.MustCompile(`(?m)^#(\S+) = (.+)$`).FindAllStringSubmatch(defaultConfigFile(), -1) {
		lines[found[1]] = found[0][1:]
	}
	newServerCommand().Flags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == configFlag || f.Name == "help" {
			return
		}
		line := lines[f.Name]
		if line == "" {
			t.Errorf("there is no --%s", f.Name)
			return
		}
		// The default can be read again.
		file := filepath.Join(t.TempDir(), "one.toml")
		if err := os.WriteFile(file, []byte(line), 0o600); err != nil {
			t.Fatal(err)
		}
		_, flags := newServerFlagSet()
		from := &configSources{path: file}
		if err := from.fillUnsetFlags(flags); err != nil || !flags.Changed(f.Name) {
			t.Errorf("%s: %v", line, err)
		}
		if got := flags.Lookup(f.Name).Value.String(); f.DefValue != "" && got != f.DefValue {
			t.Errorf("%s sets %s, want %s", line, got, f.DefValue)
		}
	})
}

// The configuration in the packages is valid as it is, and also with all its examples.
func TestPackagedConfig(t *testing.T) {
	installed, err := os.ReadFile("../../deploy/packages/metasrv.toml")
	if err != nil {
		t.Fatal(err)
	}
	examples := regexp.MustCompile(`(?m)^#(\S+ = )`).ReplaceAll(installed, []byte("$1"))
	for _, text := range [][]byte{installed, examples} {
		file := filepath.Join(t.TempDir(), "metasrv.toml")
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
		if faults, warnings, err := inspectConfig(file); err != nil || len(faults)+len(warnings) > 0 {
			t.Errorf("%s\nhas the faults %v and the warnings %q, %v", text, faults, warnings, err)
		}
	}
}

// Each command has an example, for its help and its manual page.
func TestExamples(t *testing.T) {
	for _, cmd := range newCommand(io.Discard, io.Discard).Commands() {
		if cmd.IsAvailableCommand() && !cmd.HasSubCommands() && cmd.Name() != "help" && cmd.Example == "" {
			t.Errorf("metasrv %s has no example", cmd.Name())
		}
	}
}

// Secrets are in files of their own, because configuration files are shown to many people.
func TestSecretsAreInFiles(t *testing.T) {
	_, flags := newServerFlagSet()
	flags.VisitAll(func(f *pflag.Flag) {
		if secret := regexp.MustCompile(`secret|token|password|key`).FindString(f.Name); secret != "" && !strings.HasSuffix(f.Name, "-file") {
			t.Errorf("--%s takes a secret as a value", f.Name)
		}
	})
}

// A supervisor needn't repeat a start with a wrong configuration. Scripts see by 1 that a checked
// file has faults.
func TestExitCodesOfFaults(t *testing.T) {
	file := filepath.Join(t.TempDir(), "faulty.toml")
	if err := os.WriteFile(file, []byte("member-id = m1"), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, args := range map[int][]string{exitUsage: {"server", "--config", file}, exitFailed: {"config", "check", file}} {
		if got := run(t.Context(), args, io.Discard, io.Discard); got != want {
			t.Errorf("%q ends with %d, want %d", args, got, want)
		}
	}
}

func TestLikelyMistakesInAConfig(t *testing.T) {
	const initialMembers = "initial-cluster = \"m1=10.0.0.1:3003,m2=10.0.0.2:3003,m3=10.0.0.3:3003\"\nraft-addr = \"10.0.0.1:3003\"\ninsecure = true\n"
	for text, want := range map[string]string{
		`data-dir = "$HOME/metasrv"`:        "warning: line 1: data-dir has $HOME",
		`data-dir = "/data/$(hostname)"`:    "warning: line 1: data-dir has $(hostname)",
		`member-id = "$HOSTNAME"`:           "warning: line 1: member-id has $HOSTNAME",
		`data-dir = "~/metasrv"`:            "nothing replaces ~",
		`backup-to = "nas:/export"`:         "warning: line 1: backup-to is the local folder ./nas:/export",
		`min-free-disk = 512`:               "warning: line 1: min-free-disk is 512 bytes",
		initialMembers + `member-id = "m1"`: "grpc-addr is missing",
		`backup-to = "s3://bucket/prefix"`:  "",
		`min-free-disk = "512MiB"`:          "",
		`min-free-disk = 0`:                 "",
		initialMembers + `grpc-addr = "10.0.0.1:3002"` + "\nmember-id = \"m1\"": "",
	} {
		file := filepath.Join(t.TempDir(), "metasrv.toml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		faults, warnings, err := inspectConfig(file)
		warnings = slices.DeleteFunc(warnings, func(w string) bool { return strings.HasPrefix(w, "there is no ") })
		said := fmt.Sprint(faults) + strings.Join(append([]string{""}, warnings...), "warning: ")
		if err != nil || !strings.Contains(said, want) || want == "" && said != "[]" {
			t.Errorf("%s\nhas %s, want %q: %v", text, said, want, err)
		}
	}
}

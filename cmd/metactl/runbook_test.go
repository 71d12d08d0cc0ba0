package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/cmd/metactl/internal/await"
)

var (
	codeBlock = regexp.MustCompile("(?ms)^ *```.*?^ *```$")
	// commandInBlock begins a line, or follows a prompt, a pipe, "&&" or "--".
	commandInBlock = regexp.MustCompile(`(?m)(?:^ *|\$ |\$\(|\| |&& |-- )(?:[\w./]*bin/)?metactl (.+)`)
	commandInText  = regexp.MustCompile("`(?:bin/)?metactl\\s([^`]+)`")
	// shellWord is a quoted text or a command substitution.
	shellWord = regexp.MustCompile(`'[^']*'|"[^"]*"|\$\([^)]*\)`)
	// afterCommand begins at a pipe, a redirection, a comment or the next command.
	afterCommand = regexp.MustCompile(`(?s)(\s(\d?[<>]|\\?\||[#&])|[;)]).*`)
)

// The commands in all Markdown files exist, with their flags. Those in code blocks and in the
// runbooks of the alerts also have their arguments.
func TestCommandsInRunbooks(t *testing.T) {
	const alerts = "docs/alerts.md"
	pages := markdownPages(t)
	if !commandInText.MatchString(pages[alerts]) {
		t.Fatalf("%s has no commands", alerts)
	}
	delete(pages, "docs/metactl.md") // TestExamples checks its source
	for name, page := range pages {
		checkAll := func(command *regexp.Regexp, text string, check func(string) error) {
			for _, found := range command.FindAllStringSubmatch(text, -1) {
				line := afterCommand.ReplaceAllString(shellWord.ReplaceAllString(found[1], "1"), "")
				if err := check(line); err != nil {
					t.Errorf("%s: metactl %s: %v", name, found[1], err)
				}
			}
		}
		for _, block := range codeBlock.FindAllString(page, -1) {
			checkAll(commandInBlock, strings.ReplaceAll(block, "\\\n", " "), checkCommandLine)
		}
		check := checkMention
		if name == alerts {
			check = checkCommandLine
		}
		checkAll(commandInText, codeBlock.ReplaceAllString(page, ""), check)
	}
}

func TestWrongCommandsAreNoticed(t *testing.T) {
	for _, line := range []string{"nod list", "node lsit", "node list --nope", "health"} {
		if checkMention(line) == nil || checkCommandLine(line) == nil {
			t.Errorf("metactl %s is accepted", line)
		}
	}
	for _, line := range []string{"node", "node drain", "events --limit", "events --limit N"} {
		if checkMention(line) != nil || checkCommandLine(line) == nil {
			t.Errorf("metactl %s must pass as a mention, but not as a command line", line)
		}
	}
}

// markdownPages returns the texts of the repository's Markdown files by their paths.
func markdownPages(t *testing.T) map[string]string {
	t.Helper()
	repository, pages := os.DirFS("../.."), map[string]string{}
	err := fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (name == ".git" || name == "bin"):
			return fs.SkipDir
		case path.Ext(name) != ".md":
			return nil
		}
		text, err := fs.ReadFile(repository, name)
		pages[name] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return pages
}

// checkCommandLine returns an error if metactl has no command with such flags and arguments.
func checkCommandLine(line string) error {
	cmd, rest, err := findCommand(line)
	if err != nil {
		return err
	}
	if err := cmd.ParseFlags(rest); err != nil {
		return err
	}
	if cmd.Flags().Changed("help") || cmd.Flags().Changed("version") || cmd.HasSubCommands() && cmd.Flags().Arg(0) == "…" {
		return checkMention(line)
	}
	if cmd.HasSubCommands() {
		return fmt.Errorf("%s needs one of its subcommands", cmd.CommandPath())
	}
	return cmd.ValidateArgs(cmd.Flags().Args())
}

// checkMention returns an error if metactl has no command with such flags. A sentence may omit
// arguments and the values of flags, or have placeholders for them.
func checkMention(line string) error {
	cmd, rest, err := findCommand(line)
	if err != nil {
		return err
	}
	err = cmd.Flags().ParseAll(rest, func(*pflag.Flag, string) error { return nil })
	if _, noValue := errors.AsType[*pflag.ValueRequiredError](err); err != nil && !noValue {
		return err
	}
	if word := cmd.Flags().Arg(0); cmd.HasSubCommands() && word != strings.ToUpper(word) {
		return fmt.Errorf("%s has no subcommand %s", cmd.CommandPath(), word)
	}
	return nil
}

// findCommand returns the command that a line names, and the other words of the line.
func findCommand(line string) (*cobra.Command, []string, error) {
	root := newRoot()
	root.InitDefaultHelpCmd()
	root.InitDefaultVersionFlag()
	cmd, rest, err := root.Find(await.FillDuration(root, strings.Fields(line)))
	if err != nil {
		return nil, nil, err
	}
	if cmd.Hidden && cmd.DisableFlagParsing {
		return nil, nil, fmt.Errorf("%s is only a hint for the users of other tools", cmd.CommandPath())
	}
	cmd.InitDefaultHelpFlag()
	return cmd, rest, nil
}

package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"
)

// manCommand returns the command that writes manual pages. It is for packagers, so the help doesn't
// list it.
func manCommand() *cobra.Command {
	return &cobra.Command{
		Use: "man FOLDER", Short: "Write a manual page for each command into a folder", Hidden: true,
		Args:              cobra.ExactArgs(1),
		PersistentPreRunE: func(*cobra.Command, []string) error { return nil },
		RunE:              func(cmd *cobra.Command, args []string) error { return writeManual(cmd.Root(), args[0]) },
	}
}

// writeManual writes the manual pages of a program, such as metactl-node-list.1. They have the date
// of the commit, so that two builds of one commit have the same pages.
func writeManual(root *cobra.Command, folder string) error {
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	header := &doc.GenManHeader{Section: "1", Source: root.Name() + " " + Version(), Manual: "metasrv"}
	if _, day := source(); day != "" {
		date, err := time.Parse(time.DateOnly, day)
		if err != nil {
			return err
		}
		header.Date = &date
	}
	convertForManual(root, map[*pflag.Flag]bool{})
	return writePages(root, *header, folder)
}

// flagInPage matches a flag in a page of cobra. The parts are its names, its value and its
// description.
var flagInPage = regexp.MustCompile(`(?m)^(?:\.PP\n)?(\\fB-.*\\fP)(?:=(.*)|\[=true\])\n\t(.*)$`)

// writePages writes the page of a command, and the pages of its subcommands. Flags are in
// paragraphs with a title.
func writePages(cmd *cobra.Command, header doc.GenManHeader, folder string) error {
	var page bytes.Buffer
	own := header // cobra adds the title of the page
	if err := doc.GenMan(cmd, &own, &page); err != nil {
		return err
	}
	text := flagInPage.ReplaceAll(page.Bytes(), []byte(".TP\n$1 \\fI$2\\fP\n$3"))
	name := strings.ReplaceAll(cmd.CommandPath(), " ", "-") + "." + header.Section
	if err := os.WriteFile(filepath.Join(folder, name), text, 0o644); err != nil {
		return err
	}
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() && sub.Name() != "help" {
			if err := writePages(sub, header, folder); err != nil {
				return err
			}
		}
	}
	return nil
}

// convertForManual changes the texts of a command, and of its subcommands, to the Markdown that
// cobra expects. A command without an example gets the examples of its subcommands. done has the
// flags that are changed already, because commands share some.
func convertForManual(cmd *cobra.Command, done map[*pflag.Flag]bool) {
	cmd.DisableAutoGenTag = true
	cmd.Long = markdown(cmd.Long)
	cmd.InitDefaultHelpFlag()
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !done[f] {
			done[f] = true
			*f = flagOfManual(f)
		}
	})
	var examples []string
	for _, sub := range cmd.Commands() {
		if convertForManual(sub, done); sub.IsAvailableCommand() && sub.Name() != "help" {
			first, _, _ := strings.Cut(sub.Example, "\n")
			examples = append(examples, first)
		}
	}
	if cmd.Example == "" {
		cmd.Example = strings.Join(examples, "\n")
	}
}

// flagOfManual returns a flag that cobra shows as --data-dir=FOLDER, with its default behind the
// description.
func flagOfManual(f *pflag.Flag) pflag.Flag {
	value, text := describeFlag(f)
	shown := *f
	shown.Usage, shown.DefValue = escape(text), value
	shown.Value = valueOfManual{f.Value}
	if value == "" {
		shown.DefValue = "true" // cobra shows [=true]
	}
	return shown
}

// valueOfManual is the value of a flag. cobra would quote the values of a string.
type valueOfManual struct{ pflag.Value }

// Type implements pflag.Value.
func (valueOfManual) Type() string { return "value" }

// markdown returns a text with indented lines as Markdown.
func markdown(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if strings.HasPrefix(line, "  ") {
			lines[i] = "  " + line // an example
		} else {
			lines[i] = escape(line)
		}
	}
	return strings.Join(lines, "\n")
}

var markdownSpecial = regexp.MustCompile("[\\\\`*_<>\\[\\]#|]")

// escape returns a text in which no character has a meaning in Markdown.
func escape(text string) string { return markdownSpecial.ReplaceAllString(text, `\$0`) }

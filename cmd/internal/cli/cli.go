// Package cli contains command-line code shared by metasrv and metactl: help, version output, hints
// for mistyped flags and environment variables, and terminal text formatting.
package cli

import (
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/internal/release"
)

// SetupRootCommand adds the usage text, --version, and the version, completion and man commands to
// root. noArgs validates the arguments of the version command. Call it after setting root's output
// and adding the other subcommands.
func SetupRootCommand(root *cobra.Command, noArgs cobra.PositionalArgs) {
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		_, err := io.WriteString(cmd.OutOrStderr(), usage(cmd))
		return err
	})
	line := root.Name() + " " + release.Describe() + "\n"
	root.Version = release.Version()
	root.SetVersionTemplate(line)
	root.AddCommand(&cobra.Command{
		Use: "version", Short: "Print the version", Example: "  " + root.Name() + " version", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := io.WriteString(cmd.OutOrStdout(), line)
			return err
		},
	}, manCommand())
	addCompletion(root)
}

// usage returns the usage text of cmd. Unlike cobra's default template, it formats flags with
// flagLines, and shows only the "[command]" form for a command with subcommands.
func usage(cmd *cobra.Command) string {
	var b strings.Builder
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&b, "Usage:\n  %s [command]\n", cmd.CommandPath())
	} else {
		fmt.Fprintf(&b, "Usage:\n  %s\n", cmd.UseLine())
	}
	if len(cmd.Aliases) > 0 {
		fmt.Fprintf(&b, "\nAliases:\n  %s\n", cmd.NameAndAliases())
	}
	if cmd.HasExample() {
		fmt.Fprintf(&b, "\nExamples:\n%s\n", cmd.Example)
	}
	for _, group := range cmd.Groups() {
		b.WriteString(commandLines(cmd, group.ID, group.Title))
	}
	if len(cmd.Groups()) > 0 {
		b.WriteString(commandLines(cmd, "", "Other Commands"))
	} else {
		b.WriteString(commandLines(cmd, "", "Available Commands"))
	}
	if cmd.HasAvailableLocalFlags() {
		b.WriteString("\nFlags:\n" + flagLines(cmd.LocalFlags()))
	}
	if cmd.HasAvailableInheritedFlags() {
		b.WriteString("\nGlobal Flags:\n" + flagLines(cmd.InheritedFlags()))
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&b, "\nUse \"%s [command] --help\" for more information about a command.\n", cmd.CommandPath())
	}
	return b.String()
}

// commandLines lists the subcommands of one group below a title. It returns "" for an empty group.
func commandLines(cmd *cobra.Command, groupID, title string) string {
	var b strings.Builder
	for _, sub := range cmd.Commands() {
		if sub.GroupID == groupID && (sub.IsAvailableCommand() || sub.Name() == "help") {
			fmt.Fprintf(&b, "  %-*s %s\n", sub.NamePadding(), sub.Name(), sub.Short)
		}
	}
	if b.Len() == 0 {
		return ""
	}
	return "\n" + title + ":\n" + b.String()
}

// AddHelpGroup adds commands to parent, whose help lists them below the title.
func AddHelpGroup(parent *cobra.Command, title string, commands ...*cobra.Command) {
	parent.AddGroup(&cobra.Group{ID: title, Title: title})
	for _, cmd := range commands {
		cmd.GroupID = title
	}
	parent.AddCommand(commands...)
}

// describeFlag returns f's value placeholder ("" if there is none), and its description including
// the default. A leading placeholder, as in "`FOLDER` where the data is", is stripped from the
// description.
func describeFlag(f *pflag.Flag) (value, text string) {
	value, text = pflag.UnquoteUsage(f)
	if strings.HasPrefix(f.Usage, "`") {
		text = strings.TrimPrefix(text, value+" ")
	}
	if d := strings.Trim(f.DefValue, "[]"); d != "" && d != "false" && d != "0" && d != "0s" {
		text += " (default " + d + ")"
	}
	return value, text
}

// flagLines formats flags and their descriptions in aligned columns. pflag's formatter is
// unsuitable: it aligns by bytes, and prints a value after flags that take none.
func flagLines(flags *pflag.FlagSet) string {
	type entry struct{ flag, usage string }
	var entries []entry
	width := 0
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		value, text := describeFlag(f)
		e := entry{flag: "      --" + f.Name, usage: text}
		if f.Shorthand != "" {
			e.flag = "  -" + f.Shorthand + ", --" + f.Name
		}
		if value != "" {
			e.flag += " " + value
		}
		width = max(width, utf8.RuneCountInString(e.flag))
		entries = append(entries, e)
	})
	var b strings.Builder
	for _, e := range entries {
		fmt.Fprintf(&b, "%-*s   %s\n", width, e.flag, e.usage)
	}
	return b.String()
}

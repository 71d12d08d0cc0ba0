// Package usage reports the mistakes in a command line of metactl, such as an unknown command or a
// missing argument.
package usage

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/internal/plural"
)

// Error means that metactl does not understand the command line.
type Error struct{ msg string }

func (e *Error) Error() string { return e.msg }

// Errorf returns an Error with a formatted message.
func Errorf(format string, args ...any) error { return &Error{fmt.Sprintf(format, args...)} }

// Group returns a parent command for children. An unknown subcommand fails with a
// suggestion, whereas cobra's default would print the help and exit with 0.
func Group(use, short string, children ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short, Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cmd.Help()
			}
			return unknownCommand(cmd, args[0])
		},
	}
	for _, child := range children {
		child.SuggestFor = append(child.SuggestFor, verbSynonyms[child.Name()]...)
	}
	cmd.AddCommand(children...)
	return cmd
}

func unknownCommand(cmd *cobra.Command, name string) error {
	msg := fmt.Sprintf("there is no command %q", cmd.CommandPath()+" "+name)
	cmd.SuggestionsMinimumDistance = 2
	if near := cmd.SuggestionsFor(name); len(near) > 0 {
		msg += fmt.Sprintf("; did you mean %q?", cmd.CommandPath()+" "+cmp.Or(cli.ClosestMatch(name, near), near[0]))
	}
	return Errorf("%s", msg)
}

// Args returns an argument validator that runs check, and reports a failure as a Error.
// want describes the expected arguments.
func Args(check cobra.PositionalArgs, want string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if err := check(cmd, args); err != nil {
			return Errorf("%q takes %s, not %s", cmd.CommandPath(), want, plural.Count(len(args), "argument"))
		}
		return nil
	}
}

// NoArgs returns a validator that accepts no argument.
func NoArgs() cobra.PositionalArgs { return Args(cobra.NoArgs, "no argument") }

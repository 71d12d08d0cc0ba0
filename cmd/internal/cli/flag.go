package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// FlagError adds a hint to the error for an unknown flag. The person may have meant a similar flag,
// or a flag of another program or command. An argument that begins with "-", such as a negative
// number, also looks like a flag.
func FlagError(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return err
	}
	typed := typedFlag(unknown)
	if here := foreignFlagHint(cmd, typed); here != "" {
		return fmt.Errorf("%w (%s)", err, here)
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	if meant := Nearest(typed, names); meant != "" {
		return fmt.Errorf("%w (did you mean --%s?)", err, meant)
	}
	if _, arguments, takes := strings.Cut(cmd.Use, " "); takes {
		return fmt.Errorf(`%w; an argument that begins with "-" goes after "--": %s -- %s`, err, cmd.CommandPath(), arguments)
	}
	return err
}

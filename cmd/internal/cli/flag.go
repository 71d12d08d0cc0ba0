package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// AddFlagHint adds a hint to an unknown-flag error. The hint suggests a similar or equivalent flag,
// or explains how to pass an argument that starts with "-".
func AddFlagHint(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return err
	}
	typed := unknownFlagName(unknown)
	if here := equivalentFlagHint(cmd, typed); here != "" {
		return fmt.Errorf("%w (%s)", err, here)
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	if meant := ClosestMatch(typed, names); meant != "" {
		return fmt.Errorf("%w (did you mean --%s?)", err, meant)
	}
	if _, arguments, takes := strings.Cut(cmd.Use, " "); takes {
		return fmt.Errorf(`%w; an argument that begins with "-" goes after "--": %s -- %s`, err, cmd.CommandPath(), arguments)
	}
	return err
}

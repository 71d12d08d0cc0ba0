package await

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/cmd/internal/cli"
)

// Flag is the value of --wait, which takes an optional duration.
type Flag struct {
	On bool
	// Limit is the longest wait. 0 means no limit.
	Limit time.Duration
}

// flagValue parses the --wait of one command.
type flagValue struct {
	*Flag
	flags *pflag.FlagSet
	// next is the index of the positional argument that follows the flag.
	next int
}

func (v *flagValue) Type() string { return "bool" }

func (v *flagValue) String() string { return strconv.FormatBool(v.On) }

func (v *flagValue) Set(text string) error {
	v.next = v.flags.NArg()
	if on, err := strconv.ParseBool(text); err == nil {
		*v.Flag = Flag{On: on}
		return nil
	}
	limit, err := cli.ParseDuration(text)
	if err != nil || limit <= 0 {
		return errors.New("it can be a duration above zero, such as 30s or 5m")
	}
	*v.Flag = Flag{On: true, Limit: limit}
	return nil
}

// AddTo adds --wait to cmd, after its Args and RunE are set. A duration after the flag is its
// limit, unless the command needs that argument, as for a table named 5m.
func (f *Flag) AddTo(cmd *cobra.Command, usage string) {
	v := &flagValue{Flag: f, flags: cmd.Flags()}
	cmd.Flags().VarPF(v, "wait", "", usage).NoOptDefVal = "true"
	validate, run := cmd.Args, cmd.RunE
	if validate == nil {
		validate = cobra.ArbitraryArgs
	}
	split := func(args []string) ([]string, time.Duration) {
		if f.On && f.Limit == 0 && v.next < len(args) && v.next != cmd.ArgsLenAtDash() {
			rest := slices.Concat(args[:v.next], args[v.next+1:])
			if limit, err := cli.ParseDuration(args[v.next]); err == nil && limit > 0 && validate(cmd, rest) == nil {
				return rest, limit
			}
		}
		return args, f.Limit
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		args, _ = split(args)
		return validate(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		args, f.Limit = split(args)
		return run(cmd, args)
	}
}

// AddIgnoredTo adds --wait to a command that returns with its result anyway. Its optional arguments
// may be any text, such as a value, so it refuses a duration that may be one of them.
func (f *Flag) AddIgnoredTo(cmd *cobra.Command) {
	validate, run := cmd.Args, cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if given := cmd.Flags().Args(); len(given) > len(args) && (validate == nil || validate(cmd, given) == nil) {
			return errors.New("the duration after --wait may also be an argument. Put --wait last, without a duration")
		}
		return run(cmd, args)
	}
	f.AddTo(cmd, "accepted for scripts: this command always waits for its result")
}

// FillDuration gives a bare --wait its default or else a year, if the flag requires a duration.
func FillDuration(root *cobra.Command, args []string) []string {
	i := slices.Index(args, "--wait")
	if i < 0 || slices.Contains(args[:i], "--") || i+1 < len(args) && !isFlag(args[i+1]) {
		return args
	}
	cmd, _, _ := root.Find(args) // the execution reports the error
	f := cmd.Flags().Lookup("wait")
	if f == nil || f.Value.Type() != "duration" {
		return args
	}
	limit, _ := time.ParseDuration(f.Value.String()) // the flag is not set yet
	return slices.Concat(args[:i], []string{"--wait=" + cmp.Or(limit, 365*24*time.Hour).String()}, args[i+1:])
}

// isFlag tells a flag from an argument and from a negative number.
func isFlag(arg string) bool {
	return strings.HasPrefix(arg, "-") && strings.IndexFunc(arg, unicode.IsDigit) != 1
}

package shell

import (
	"slices"
	"strings"
)

// Args returns the quoted positional arguments of a command, followed by its flags, which must be
// quoted already. If an argument starts with a dash, the arguments come last, after "--".
func Args(args []string, flags ...string) string {
	var quoted []string
	for _, arg := range args {
		quoted = append(quoted, Quote(arg))
	}
	if slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") }) {
		return strings.Join(slices.Concat(flags, []string{"--"}, quoted), " ")
	}
	return strings.Join(slices.Concat(quoted, flags), " ")
}

// Arg is Args for one argument.
func Arg(arg string, flags ...string) string { return Args([]string{arg}, flags...) }

package usage

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// verbSynonyms maps a subcommand name to its synonyms in other tools, for "did you mean"
// suggestions.
var verbSynonyms = map[string][]string{
	"list":            {"all"},
	"get":             {"show", "describe", "info"},
	"remove":          {"delete", "del", "rm", "drop", "forget"},
	"drop":            {"delete", "del", "rm", "remove"},
	"inspect":         {"status", "show", "info"},
	"transfer-leader": {"move-leader", "leader"},
	"cancel":          {"stop", "abort", "delete"},
	"add":             {"create", "join"},
}

// Hint maps a command of etcdctl or pd-ctl to its metactl equivalent.
type Hint struct {
	Name, Equivalent string
	// ByArgument overrides the suggestion for specific arguments, as in "endpoint hashkv".
	ByArgument map[string]string
}

// Stub returns a hidden command that only names its equivalent.
func Stub(h Hint) *cobra.Command {
	return &cobra.Command{
		Use: h.Name, Hidden: true, DisableFlagParsing: true,
		RunE: func(_ *cobra.Command, args []string) error {
			name, instead := h.Name, h.Equivalent
			for what, command := range h.ByArgument {
				if slices.Contains(args, what) {
					name, instead = strings.Join([]string{h.Name, what}, " "), command
				}
			}
			return Errorf("metactl has no %q; use: %s", name, instead)
		},
	}
}

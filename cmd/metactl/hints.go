package main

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

// commandHint maps a command of etcdctl or pd-ctl to its metactl equivalent.
type commandHint struct {
	name, equivalent string
	// byArgument overrides the suggestion for specific arguments, as in "endpoint hashkv".
	byArgument map[string]string
}

func foreignCommandStubs() []*cobra.Command {
	var cmds []*cobra.Command
	for _, h := range []commandHint{
		{"endpoint", "metactl status", map[string]string{"hashkv": "metactl hash"}},
		{"health", "metactl status", nil},
		{"cluster", "metactl status", nil},
		{"alarm", "metactl status", nil},
		{"store", "metactl node list", nil},
		{"stores", "metactl node list", nil},
		{"operator", "metactl procedure list", nil},
		{"hot", "metactl top", nil},
		{"route", "metactl table route NAME", nil},
		{"drop", "metactl table drop NAME", nil},
		{"get", "metactl kv get KEY", nil},
		{"put", "metactl kv put KEY VALUE", nil},
		{"del", "metactl kv del KEY", nil},
		{"txn", "metactl kv txn", nil},
		{"watch", "metactl kv watch KEY", nil},
		{"move-leader", "metactl member transfer-leader ID", nil},
		{"elect", "metactl election list", nil},
		{"lease", "metactl lock list; only locks and elections end with their holders", nil},
		{"restore", "metactl backup restore FILE, on the machine of the new member", nil},
		{"compaction", "nothing, because old revisions are removed automatically", nil},
		{"defrag", "nothing, because the files need no defragmentation", nil},
	} {
		cmds = append(cmds, commandStub(h))
	}
	return cmds
}

// commandStub returns a hidden command that only names its equivalent.
func commandStub(h commandHint) *cobra.Command {
	return &cobra.Command{
		Use: h.name, Hidden: true, DisableFlagParsing: true,
		RunE: func(_ *cobra.Command, args []string) error {
			name, instead := h.name, h.equivalent
			for what, command := range h.byArgument {
				if slices.Contains(args, what) {
					name, instead = strings.Join([]string{h.name, what}, " "), command
				}
			}
			return usagef("metactl has no %q; use: %s", name, instead)
		},
	}
}

package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// equivalentFlags maps flags of etcd, etcdctl and pd-ctl to their equivalents in metasrv and
// metactl.
var equivalentFlags = map[string][]string{
	"name":                        {"member-id"},
	"listen-client-urls":          {"grpc-addr"},
	"advertise-client-urls":       {"advertise-grpc-addr"},
	"listen-peer-urls":            {"raft-addr"},
	"initial-advertise-peer-urls": {"advertise-raft-addr"},
	"listen-metrics-urls":         {"http-addr"},
	"snapshot-count":              {"log-entries"},
	"peer-urls":                   {"raft-addr"},
	"pd":                          {"endpoints"},
	"write-out":                   {"output"},
	"w":                           {"output"},
	"command-timeout":             {"timeout"},
	"dial-timeout":                {"timeout"},
	"consistency":                 {"stale"},
	"u":                           {"endpoints"},
	"cacert":                      {"trusted-ca-file"},
	"cert":                        {"cert-file"},
	"key":                         {"key-file"},
	"trusted-ca-file":             {"cacert"},
	"cert-file":                   {"cert"},
	"key-file":                    {"key"},
}

// unsupportedFlagHints holds hints for the etcd and etcdctl flags that have no equivalent in
// metasrv or metactl.
var unsupportedFlagHints = map[string]string{
	"lease":                 `keys have no lease; for locks and elections, see "metactl lock --help"`,
	"rev":                   "only the latest state can be read",
	"user":                  "there are no users and no passwords",
	"password":              "there are no users and no passwords",
	"learner":               "a new member is always a non-voter; metactl member promote lets it vote",
	"initial-cluster-token": "each cluster has its own id, and needs no token",
	"discovery":             "--initial-cluster names the initial members",
	"discovery-srv":         "--initial-cluster names the initial members",
	"force-new-cluster":     `see "metasrv recover --help"`,
	"quota-backend-bytes":   "the quota is a setting of the cluster: metactl config set state-quota SIZE",

	"auto-compaction-mode":      "old revisions are removed automatically",
	"auto-compaction-retention": "old revisions are removed automatically",
}

// equivalentFlagHint returns a hint if the typed flag belongs to another program, such as etcdctl,
// or to a subcommand. Otherwise it returns "".
func equivalentFlagHint(cmd *cobra.Command, typed string) string {
	for _, name := range equivalentFlags[typed] {
		if f := cmd.Flags().Lookup(name); f != nil {
			value, _ := pflag.UnquoteUsage(f)
			return strings.TrimSpace("here it is --" + name + " " + value)
		}
		if owners := commandsWithFlag(cmd, name); len(owners) > 0 {
			return fmt.Sprintf("here it is --%s of %s", name, strings.Join(owners, " and "))
		}
	}
	if note := unsupportedFlagHints[typed]; note != "" {
		return note
	}
	if owners := commandsWithFlag(cmd, typed); len(owners) > 0 {
		return "it belongs to " + strings.Join(owners, " and ")
	}
	return ""
}

// maxHintCommands is the maximum number of commands that an unknown-flag hint lists.
const maxHintCommands = 3

// commandsWithFlag returns the subcommands of cmd that define the given flag, or nil if there are
// more than maxHintCommands.
func commandsWithFlag(cmd *cobra.Command, flag string) []string {
	if owners := allCommandsWithFlag(cmd, flag); len(owners) <= maxHintCommands {
		return owners
	}
	return nil
}

func allCommandsWithFlag(cmd *cobra.Command, flag string) (owners []string) {
	for _, sub := range cmd.Commands() {
		if f := sub.Flags().Lookup(flag); f != nil && !f.Hidden && !sub.Hidden {
			owners = append(owners, fmt.Sprintf("%q", sub.CommandPath()))
		}
		owners = append(owners, allCommandsWithFlag(sub, flag)...)
	}
	return owners
}

// unknownFlagName returns the name of the unknown flag as the user typed it, without leading
// dashes.
func unknownFlagName(unknown *pflag.NotExistError) string {
	return cmp.Or(unknown.GetSpecifiedShortnames(), unknown.GetSpecifiedName())
}

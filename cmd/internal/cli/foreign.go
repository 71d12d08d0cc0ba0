package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// foreignFlags maps flags of etcd, etcdctl and pd-ctl to the flags with the same purpose here.
var foreignFlags = map[string][]string{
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

// foreignNotes has notes for flags of these programs that have no equivalent here.
var foreignNotes = map[string]string{
	"lease":                 `keys have no lease; for locks and elections, see "metactl lock --help"`,
	"rev":                   "only the latest state can be read",
	"user":                  "there are no users and no passwords",
	"password":              "there are no users and no passwords",
	"learner":               "a new member is always a non-voter; metactl member promote lets it vote",
	"initial-cluster-token": "each cluster has its own id, and needs no token",
	"discovery":             "--initial-cluster names the initial members",
	"discovery-srv":         "--initial-cluster names the initial members",
	"force-new-cluster":     `see "metasrv recover --help"`,
	"quota-backend-bytes":   "the state is in memory, and has no quota; see --min-free-disk for the disk",

	"auto-compaction-mode":      "old revisions are removed automatically",
	"auto-compaction-retention": "old revisions are removed automatically",
}

// foreignFlagHint returns a hint for a flag of another program or command. It returns "" if the
// flag is unknown.
func foreignFlagHint(cmd *cobra.Command, typed string) string {
	for _, name := range foreignFlags[typed] {
		if f := cmd.Flags().Lookup(name); f != nil {
			value, _ := pflag.UnquoteUsage(f)
			return strings.TrimSpace("here it is --" + name + " " + value)
		}
		if owners := commandsWithFlag(cmd, name); len(owners) > 0 {
			return fmt.Sprintf("here it is --%s of %s", name, strings.Join(owners, " and "))
		}
	}
	if note := foreignNotes[typed]; note != "" {
		return note
	}
	if owners := commandsWithFlag(cmd, typed); len(owners) > 0 {
		return "it belongs to " + strings.Join(owners, " and ")
	}
	return ""
}

// maxHintCommands is the largest number of commands in a hint. More would not help.
const maxHintCommands = 3

// commandsWithFlag returns the subcommands of cmd that have a flag. It returns none if there are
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

// typedFlag returns the name of a flag as it was typed. For -wait, that is only the w.
func typedFlag(unknown *pflag.NotExistError) string {
	return cmp.Or(unknown.GetSpecifiedShortnames(), unknown.GetSpecifiedName())
}

package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server"
)

func newRecoverCommand() *cobra.Command {
	cfg := server.Default()
	var confirmed string
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Make a new cluster from one member, after the majority was lost for ever",
		Long: `Makes a cluster of one member from a member that is left and doesn't run. Use it only if a majority of the members is lost for
ever. If a majority can be started again, start it, and nothing is lost.

Choose the member with the latest state. To compare the members, run this command on each: it shows the state, and changes
nothing before you confirm. Acknowledged writes are lost if only the lost members had them. Writes in the log of this member are
kept, even if they were never acknowledged.

The command asks the other members first. It refuses if this member and those that answer are a majority. The old files are kept
in the data folder. Old members that come back end.

The cluster begins another incarnation, in quarantine, as after a restore: see "metasrv restore --help".`,
		Example: `  metasrv recover --member-id m1 --data-dir /var/lib/metasrv --raft-addr 10.0.0.1:3003`,
		Args:    noArgs,
	}
	addRecoveryFlags(cmd, &cfg)
	addLongestLeaseFlag(cmd, &cfg)
	cmd.Flags().StringVar(&confirmed, "i-understand-that-writes-may-be-lost", "",
		"`CLUSTER-ID` id of the cluster, to confirm without a question")
	setOfflineRun(cmd, &cfg, func(cmd *cobra.Command, _ []string, from *configSources) error {
		out := cmd.OutOrStdout()
		found, kept, err := server.Recover(&cfg, func(found raftfsm.StateSummary) error {
			printStateSummary(out, &cfg, found)
			printLongestLeaseNotice(out, cfg.LongestLease)
			return confirmRecovery(out, cmd.InOrStdin(), found, confirmed)
		})
		if err != nil {
			return err
		}
		_, _ = fmt.Fprintf(out, "\nrecovered cluster %d with member %s alone; the old files are in %s\n", found.ClusterID, cfg.NodeID, kept)
		printNextSteps(out, &cfg, found, from)
		return nil
	})
	return cmd
}

func printStateSummary(out io.Writer, cfg *server.Config, found raftfsm.StateSummary) {
	last := "not known"
	if !found.LastAt.IsZero() {
		last = found.LastAt.UTC().Format(time.DateTime) + "Z, by the clock of its metasrv leader"
	}
	var lost []string
	for _, m := range found.Members {
		if m.Record.GetId() != cfg.NodeID {
			lost = append(lost, cli.Sanitize(m.Record.GetId()+" at "+m.Record.GetRaftAddr()))
		}
	}
	_, _ = fmt.Fprintf(out, `Member %s in %s has
  cluster     %d (it was recovered or restored %d times)
  state       revision %d, %d keys, raft index %d of term %d
  last entry  %s
  log         %d entries after the checkpoint; some of them may never have been acknowledged
These other members are given up for ever: %s

WRITES MAY BE LOST: acknowledged writes that only the other members have are lost for ever.
If a majority of the members can be started again, do that instead.
`, cfg.NodeID, cfg.DataDir, found.ClusterID, found.Generation, found.Revision, found.Keys, found.Index, found.Term, last, found.Replayed,
		strings.Join(lost, ", "))
}

// confirmRecovery requires the cluster id as confirmation. It prompts for the id unless a flag has
// supplied it.
func confirmRecovery(out io.Writer, in io.Reader, found raftfsm.StateSummary, given string) error {
	id := strconv.FormatUint(found.ClusterID, 10)
	if given == "" {
		_, _ = fmt.Fprintf(out, "\nType the id of the cluster, %s, to go on: ", id)
		line, err := bufio.NewReader(in).ReadString('\n')
		if err != nil {
			_, _ = fmt.Fprintln(out) // the input ended without a newline
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("read the confirmation: %w", err)
		}
		given = strings.TrimSpace(line)
	}
	switch given {
	case id:
		return nil
	case "":
		return errors.New("the recovery was not confirmed; nothing was changed")
	}
	return fmt.Errorf("%q is not the id of the cluster, %s; nothing was changed", given, id)
}

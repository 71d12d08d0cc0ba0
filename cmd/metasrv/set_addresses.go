package main

import (
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/internal/shell"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server"
)

func newSetAddressesCommand() *cobra.Command {
	cfg := server.Default()
	var members string
	cmd := &cobra.Command{
		Use:   "set-addresses",
		Short: "Tell a stopped member the new addresses of all members",
		Long: `Use this command if all members get new addresses at the same time, as in another network. Otherwise, no majority of them would
find each other. Stop all members, and run the command on each of them, with the same --members. Then start them with their new
addresses. No data is lost, and the voters stay the same.

If only one member moves, or a majority still runs, use "metactl member update".

If you forget a member, it refuses to start with another address. If an address is wrong, the others can't reach that member. To
correct that, stop the member and run the command again. If there is a metasrv leader, "metactl member update" corrects an address,
too. The metasrv leader logs the members that don't answer.`,
		Example: `  metasrv set-addresses --member-id m1 --data-dir /var/lib/metasrv --members m1=10.1.0.1:3003,m2=10.1.0.2:3003,m3=10.1.0.3:3003`,
		Args:    noArgs,
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	addMemberIDFlag(flags, &cfg.NodeID, "`NAME` name of the member (required)")
	flags.StringVar(&cfg.DataDir, "data-dir", "", "`FOLDER` data folder of the member (required)")
	flags.StringVar(&members, "members", "", "`ID=RAFT-ADDR,…` all members of the cluster, with their new addresses (required)")
	setOfflineRun(cmd, &cfg, func(cmd *cobra.Command, _ []string, from *configSources) error {
		changes, err := server.SetAddresses(&cfg, members)
		if err != nil {
			return err
		}
		return printAddresses(cmd.OutOrStdout(), cfg.NodeID, changes, from)
	})
	return cmd
}

func printAddresses(out io.Writer, member string, changes []raftfsm.AddressChange, from *configSources) error {
	var own string
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(w, "MEMBER\tRAFT-ADDR\tBEFORE")
	for _, c := range changes {
		_, _ = fmt.Fprintf(w, "%s\t%s\t%s\n", c.ID, c.To, c.From)
		if c.ID == member {
			own = c.To
		}
	}
	if err := w.Flush(); err != nil {
		return err
	}
	start := "--raft-addr " + shell.Quote(own)
	if from.isFromFile("raft-addr") {
		start = fmt.Sprintf("raft-addr = %q in %s", own, from.path)
	}
	_, err := fmt.Fprintf(out, `
From its next start on, member %s uses these addresses.

Next:
  1. run this command on each other member, with the same --members
  2. start all members; this one with %s, or with --advertise-raft-addr if it listens on another address
`, member, start)
	return err
}

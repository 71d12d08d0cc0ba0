package main

import (
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/shell"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/server"
)

// addRecoveryFlags adds the flags that the offline commands restore, rebuild and recover share.
func addRecoveryFlags(cmd *cobra.Command, cfg *server.Config) {
	flags := cmd.Flags()
	flags.SortFlags = false
	addMemberIDFlag(flags, &cfg.NodeID, "`NAME` name of the member (required)")
	flags.StringVar(&cfg.DataDir, "data-dir", "", "`FOLDER` data folder of the member (required)")
	flags.StringVar(&cfg.RaftAddr, "raft-addr", cfg.RaftAddr, "`HOST:PORT` address at which other members will reach it")
	flags.StringVar(&cfg.AdvertiseRaftAddr, "advertise-raft-addr", "", "`HOST:PORT` the same, if the member listens on another address (default --raft-addr)")
	flags.String(expectClusterFlag, "", "`ID` refuse the data of any other cluster (default none)")
	addPeerTLSFlags(flags, &cfg.PeerTLS)
}

// addLongestLeaseFlag adds --longest-lease. If the lease duration was raised after the backup, the
// restored state doesn't know how long existing leases last, so the operator must say.
func addLongestLeaseFlag(cmd *cobra.Command, cfg *server.Config) {
	cmd.Flags().DurationVar(&cfg.LongestLease, "longest-lease", 0,
		"`DURATION` longest lease that was set after the backup, if leases were made longer. Silent datanodes keep their regions for so long")
}

// printLongestLeaseNotice prints how long failover will wait for existing leases to expire. If
// lease is 0 (flag not set), it explains when --longest-lease is needed.
func printLongestLeaseNotice(out io.Writer, lease time.Duration) {
	if lease == 0 {
		_, _ = fmt.Fprint(out, `
If leases were made longer with "metactl config set lease", and this state may lack that change, repeat this command with
--longest-lease. Otherwise, two datanodes could write to one region, because a silent datanode may still have a longer lease.
`)
		return
	}
	_, _ = fmt.Fprintf(out, "\nRegions of datanodes that stay silent get no other leader for %s after the start.\n", heartbeat.LeaseWithMargin(max(lease, config.MaxExtendedLease(lease))))
}

func newRestoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Create the first member of a cluster from a snapshot",
		Long: `Creates the data folder of a member from a snapshot of "metactl snapshot save", or from a scheduled backup, which may be at
s3://BUCKET/PREFIX. With - as FILE, it reads the standard input. Start the member with this folder. It is a cluster of one member.
Add the others with "metactl member add".

Stop the old members first. An old member that dials --raft-addr later ends for ever. So --raft-addr can't be the address of an
old member while a majority of the old members answers.

The snapshot lacks later changes. So the cluster begins another incarnation. Its revisions and ids continue from the current time,
so the clock of this machine must be right. Routes and later tables are rebuilt from the reports of the datanodes. The cluster is
in quarantine, without failover and repairs, until somebody confirms the state with "metactl quarantine end".

With --rehearsal, the old members keep running, and the restored cluster is a copy that doesn't touch them. It forgets the addresses
of their datanodes, refuses their shared store, saves no scheduled backups, and calls no platform. It needs its own addresses.`,
		Example: `  metasrv restore backup.snap --member-id m1 --data-dir /var/lib/metasrv --raft-addr 10.0.0.1:3003
  metasrv restore backup.snap --rehearsal --member-id r1 --data-dir /var/tmp/rehearsal --raft-addr 127.0.0.1:4003`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return &usageError{fmt.Errorf("%q takes the path of a snapshot, not %d arguments", cmd.CommandPath(), len(args))}
			}
			return nil
		},
	}
	return setUpRestoreCommand(cmd, func(out io.Writer, cfg *server.Config, file string) (found raftfsm.StateSummary, err error) {
		if file == "-" {
			found, err = server.RestoreFrom(cfg, cmd.InOrStdin(), "the standard input")
		} else {
			found, err = server.Restore(cfg, file)
		}
		if err == nil {
			_, _ = fmt.Fprintf(out, "restored revision %d of cluster %d (%d keys) into %s\n", found.Revision, found.ClusterID, found.Keys, cfg.DataDir)
		}
		return found, err
	})
}

func newRebuildCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rebuild CLUSTER-ID",
		Short: "Create the first member of a cluster that has only its datanodes left",
		Long: `Creates the data folder of a member for a cluster whose members and backups are all lost. Start the member with this folder, at an
address that the datanodes dial. Their tables and regions then come back, if the datanodes have stored the definitions of the tables.

Datanodes log the id of their cluster when they register. With a wrong id, no datanode registers: empty the folder, and repeat the
command. Stop all old members first. Settings, tokens, locks and the keys of the store don't come back.

The cluster begins another incarnation, in quarantine, as after a restore: see "metasrv restore --help".`,
		Example: `  metasrv rebuild 4830896148323016013 --member-id m1 --data-dir /var/lib/metasrv --raft-addr 10.0.0.1:3003`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return &usageError{fmt.Errorf("%q takes the id of a cluster, not %d arguments", cmd.CommandPath(), len(args))}
			}
			return nil
		},
	}
	return setUpRestoreCommand(cmd, func(out io.Writer, cfg *server.Config, cluster string) (raftfsm.StateSummary, error) {
		id, err := strconv.ParseUint(cluster, 10, 64)
		if err != nil || id == 0 {
			return raftfsm.StateSummary{}, &usageError{fmt.Errorf("%q is not the id of a cluster, which is a number", cluster)}
		}
		found, err := server.Rebuild(cfg, id)
		if err == nil {
			_, _ = fmt.Fprintf(out, "created an empty state of cluster %d in %s\n", id, cfg.DataDir)
		}
		return found, err
	})
}

// setUpRestoreCommand adds the flags and the RunE that "restore" and "rebuild" share. create builds
// the new data folder from the command's argument.
func setUpRestoreCommand(cmd *cobra.Command, create func(out io.Writer, cfg *server.Config, arg string) (raftfsm.StateSummary, error)) *cobra.Command {
	cfg := server.Default()
	var logStore string
	addRecoveryFlags(cmd, &cfg)
	addLongestLeaseFlag(cmd, &cfg)
	if cmd.Name() == "restore" {
		addInstanceRoleFlag(cmd.Flags(), &cfg.Backups)
		cmd.Flags().BoolVar(&cfg.Rehearsal, "rehearsal", false, "create a copy that is safe beside the running cluster")
	}
	cmd.Flags().StringVar(&logStore, "log-store", string(logstore.Bolt), "`STORE` format of the log: boltdb or wal, as for metasrv server")
	setOfflineRun(cmd, &cfg, func(cmd *cobra.Command, args []string, from *configSources) error {
		cfg.LogStore = logstore.Kind(logStore)
		if cfg.LogStore != logstore.Bolt && cfg.LogStore != logstore.WAL {
			return &usageError{fmt.Errorf("--log-store is %q; it can be %s or %s", logStore, logstore.Bolt, logstore.WAL)}
		}
		out := cmd.OutOrStdout()
		found, err := create(out, &cfg, args[0])
		if err != nil {
			return err
		}
		if !cfg.Rehearsal { // no datanode of a rehearsal has a lease from the original
			printLongestLeaseNotice(out, cfg.LongestLease)
		}
		if !cfg.Rehearsal && cfg.LongestLease == 0 {
			_, _ = fmt.Fprintf(out, "Before you repeat it, empty %s.\n", cfg.DataDir)
		}
		printNextSteps(out, &cfg, found, from)
		return nil
	})
	return cmd
}

// printNextSteps prints the commands that the operator must run after a restore, rebuild or
// recovery.
func printNextSteps(out io.Writer, cfg *server.Config, found raftfsm.StateSummary, from *configSources) {
	for _, warning := range found.Warnings {
		_, _ = fmt.Fprintf(out, "\nWarning: %s\n", cli.Sanitize(warning))
	}
	if cfg.InitialClusterState == raftfsm.ClusterAuto && !cfg.Rehearsal {
		_, _ = fmt.Fprintf(out, `
Next:
  1. start it          with its usual configuration
  2. start the others  each with an empty folder; they join by themselves
  3. look              metactl quarantine show
  4. confirm           metactl quarantine end %d
`, found.ClusterID)
		return
	}
	start := "metasrv server"
	if from.path != "" {
		start += " --config " + shell.Quote(from.path)
	}
	logStore := ""
	if found.LogStore == logstore.WAL {
		logStore = string(found.LogStore) // without this flag, the member would not start
	}
	for _, f := range []struct{ name, value string }{
		{"member-id", cfg.NodeID}, {"data-dir", cfg.DataDir}, {"raft-addr", cfg.RaftAddr}, {"advertise-raft-addr", cfg.AdvertiseRaftAddr}, {"log-store", logStore},
	} {
		if f.value != "" && !from.isFromFile(f.name) {
			start += " --" + f.name + " " + shell.Quote(f.value)
		}
	}
	if cfg.Rehearsal {
		_, _ = fmt.Fprintf(out, `
Next, with a new gRPC address, here ADDR:
  1. start it         %s --grpc-addr ADDR …
  2. start datanodes  on copies of their data, with new addresses, and with ADDR as their only endpoint
  3. look             metactl --endpoints ADDR quarantine show
  4. confirm          metactl --endpoints ADDR quarantine end %d
`, start, found.ClusterID)
		return
	}
	_, _ = fmt.Fprintf(out, `
Next:
  1. start it        %s …
  2. add the others  metactl member add NEW-ID --raft-addr HOST:PORT --promote, each with an empty folder and
                     --initial-cluster-state existing
  3. look            metactl quarantine show
  4. confirm         metactl quarantine end %d
`, start, found.ClusterID)
}

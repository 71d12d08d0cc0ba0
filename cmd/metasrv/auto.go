package main

import (
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server"
)

const expectClusterFlag = "expect-cluster-id"

// addAutoFlags adds the flags that say how a member without data finds, replaces or restores.
func (m *serverFlags) addAutoFlags(flags *pflag.FlagSet) {
	cfg := &m.cfg
	flags.Var(repeatableListFlag{(*commaListFlag)(&cfg.Peers)}, "peers",
		"`HOST:PORT,…` with auto: further raft addresses that a member without data asks. A name stands for all of its IP addresses")
	flags.BoolVar(&cfg.ReplaceLostMember, "replace-lost-member", false,
		"with auto: let a member without data replace the silent member that has its raft address")
	flags.IntVar(&cfg.Autopilot.ExpectedMembers, "expected-members", 0,
		"`N` number of members that the cluster should have. A dead voter is removed while there are more voters (default none)")
	flags.DurationVar(&cfg.Autopilot.DeadMemberTimeout, "dead-member-timeout", raftfsm.DefaultDeadMemberTimeout,
		"`DURATION` with --expected-members: how long a member must be silent before it counts as dead")
	flags.StringVar(&m.expectedCluster, expectClusterFlag, "",
		"`ID` never bootstrap a cluster, and never open, join or restore another one than this (default none)")
	flags.StringVar(&cfg.RestoreFrom, "restore-from", "",
		"`LOCATION` with auto: if all members are empty, restore this backup, or the latest one in this folder or s3://BUCKET/PREFIX, once. "+
			"The word datanodes rebuilds the cluster without a backup, and keeps a marker in --backup-to (default none)")
	flags.StringVar(&cfg.RestoreID, "restore-id", "", "`TEXT` name of this use of --restore-from. Another text allows another restore")
	flags.DurationVar(&cfg.LongestLease, "longest-lease", 0,
		"`DURATION` with --restore-from: longest lease that was set after the backup, if leases were made longer")
}

// parseExpectedCluster parses the value of --expect-cluster-id, and returns 0 for an empty one. The
// flag is a string, because half of all ids exceed the integers of TOML.
func parseExpectedCluster(s string) (uint64, error) {
	id, err := strconv.ParseUint(s, 10, 64)
	if s != "" && (err != nil || id == 0) {
		return 0, &server.ConfigError{Flag: expectClusterFlag, Message: fmt.Sprintf("%q is not the id of a cluster, which is a number above 0", s)}
	}
	return id, nil
}

// setOfflineRun is like setRunWithConfig, for a command that works on the folder of a stopped
// member. It derives the id and the address in cfg as "metasrv server" does.
func setOfflineRun(cmd *cobra.Command, cfg *server.Config, run func(cmd *cobra.Command, args []string, from *configSources) error) {
	var initial commaListFlag
	state := cmd.Flags().String("initial-cluster-state", "", "`STATE` auto: derive the id and the address of the member as metasrv server does")
	cmd.Flags().Var(&initial, "initial-cluster", "`NAME=RAFT-ADDR,…` with auto: the initial members, as for metasrv server")
	setRunWithConfig(cmd, func(cmd *cobra.Command, args []string, from *configSources) (err error) {
		if f := cmd.Flags().Lookup(expectClusterFlag); f != nil {
			if cfg.ExpectedClusterID, err = parseExpectedCluster(f.Value.String()); err != nil {
				return err
			}
		}
		if *state == string(raftfsm.ClusterAuto) {
			if cfg.InitialCluster, err = server.ParseInitialCluster(initial.String()); err != nil {
				return err
			}
			cfg.InitialClusterState = raftfsm.ClusterAuto
			cfg.SetAutoDefaults()
			cfg.NodeID = cfg.MemberID()
		}
		return run(cmd, args, from)
	})
}

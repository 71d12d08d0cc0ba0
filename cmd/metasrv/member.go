package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/internal/release"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/server"
)

// minElectionTimeout and maxElectionTimeout limit --election-timeout.
const minElectionTimeout, maxElectionTimeout = 50 * time.Millisecond, 30 * time.Second

// serverFlags holds the flags of "metasrv server". Each flag is automatically also an environment
// variable and a configuration file key.
type serverFlags struct {
	cfg                    server.Config
	logs                   logFlags
	initialCluster         commaListFlag
	initialState, logStore string
	expectedCluster        string
	logEntries             uint64
	electionTimeout        time.Duration
	priority               uint32
}

func newServerFlags() *serverFlags { return &serverFlags{cfg: server.Default()} }

// newServerFlagSet returns all flags of "metasrv server" that a configuration file can set.
func newServerFlagSet() (*serverFlags, *pflag.FlagSet) {
	m, flags := newServerFlags(), pflag.NewFlagSet("server", pflag.ContinueOnError)
	flags.SortFlags = false
	m.register(flags)
	return m, flags
}

// register adds all flags of "metasrv server" to flags.
func (m *serverFlags) register(flags *pflag.FlagSet) {
	cfg := &m.cfg
	addMemberFlags(flags, cfg)
	addTLSFlags(flags, cfg)
	addAuditFlags(flags, cfg)
	flags.Var(&m.initialCluster, "initial-cluster", "`ID=RAFT-ADDR,…` initial members of a new cluster (default this member alone)")
	flags.StringVar(&m.initialState, "initial-cluster-state", "",
		"`STATE` what a member without data does: bootstrap a cluster (new), wait until it is added to one (existing), "+
			"or ask the others and then join or bootstrap (auto). Required for such a member")
	m.addAutoFlags(flags)
	flags.StringVar(&m.logStore, "log-store", string(cfg.LogStore),
		"`STORE` format of the log: boltdb, or wal, which is faster and newer. It must match an existing data folder")
	flags.Uint64Var(&m.logEntries, "log-entries", cfg.Log.Trailing,
		"`N` log entries that are kept for members that lag, up to 1 GiB. A member that lags by more receives the whole state")
	addIntervalFlags(flags, cfg)
	addDiskFlags(flags, cfg)
	addLimitFlags(flags, &cfg.Limits)
	addBackupFlags(flags, &cfg.Backups)
	flags.DurationVar(&m.electionTimeout, "election-timeout", cfg.Timing.Election,
		"`DURATION` time without contact after which members elect another metasrv leader. The same for all members")
	flags.Uint32Var(&m.priority, "leader-priority", raftfsm.DefaultLeaderPriority,
		"`N` the working member with the highest number becomes the metasrv leader. 0: this member leads only if no other can")
	flags.StringVar(&cfg.Zone, "zone", "",
		"`NAME` zone of this member, as in the label zone of datanodes. metactl status uses it to name a silent zone (default none)")
	flags.DurationVar(&cfg.Timing.DiskTimeout, "disk-timeout", cfg.Timing.DiskTimeout,
		"`DURATION` longest time for a call to the disk. After that, the member ends, and the others go on. 0: no limit")
	flags.StringVar(&cfg.PlatformURL, "platform-url", "",
		"`URL` where the platform that runs the datanodes gets advice to add, remove or replace one (default none)")
	flags.StringVar(&cfg.PlatformSecretFile, "platform-secret-file", "", "`FILE` file with the secret that signs this advice, such as whsec_…")
	flags.StringVar(&cfg.PlatformAuthorizationFile, "platform-authorization-file", "",
		"`FILE` file with a bearer token for the platform, or with the whole value of the header Authorization (default none)")
	m.logs.register(flags, "info")
	cli.AcceptReadableDurations(flags)
}

// config builds the server configuration from the flags, without a logger. The error joins one
// ConfigError per invalid flag.
func (m *serverFlags) config() (server.Config, error) {
	cfg := m.cfg
	initialMembers, err := server.ParseInitialCluster(m.initialCluster.String())
	errs := []error{err, m.logs.validate()}
	cfg.ExpectedClusterID, err = parseExpectedCluster(m.expectedCluster)
	errs = append(errs, err)
	if m.logEntries < logstore.MinEntries {
		errs = append(errs, &server.ConfigError{Flag: "log-entries", Message: fmt.Sprintf(
			"is %d; it must be at least %d, because so many entries may be on their way to other members", m.logEntries, logstore.MinEntries)})
	}
	if m.electionTimeout < minElectionTimeout || m.electionTimeout > maxElectionTimeout {
		errs = append(errs, &server.ConfigError{Flag: "election-timeout", Message: fmt.Sprintf(
			"%s is not between %s and %s", m.electionTimeout, minElectionTimeout, maxElectionTimeout)})
	}
	cfg.InitialCluster, cfg.InitialClusterState = initialMembers, raftfsm.ClusterState(m.initialState)
	cfg.Timing = cfg.Timing.WithElection(m.electionTimeout)
	cfg.LogStore, cfg.Log = logstore.Kind(m.logStore), logstore.RetainEntries(m.logEntries)
	cfg.Version, cfg.LeaderPriority = release.Version(), new(m.priority)
	cfg.SetAutoDefaults()
	return cfg, errors.Join(errs...)
}

// addMemberFlags adds the flags for the name, the folder and the addresses of the member.
func addMemberFlags(flags *pflag.FlagSet, cfg *server.Config) {
	addMemberIDFlag(flags, &cfg.NodeID,
		"`NAME` name of this member, which never changes (required; with --initial-cluster-state auto, the host name by default)")
	flags.StringVar(&cfg.DataDir, "data-dir", "", "`FOLDER` data folder of this member, on a local disk (required)")
	flags.StringVar(&cfg.GRPCAddr, "grpc-addr", cfg.GRPCAddr, "`HOST:PORT` address to listen on for clients")
	flags.StringVar(&cfg.RaftAddr, "raft-addr", cfg.RaftAddr, "`HOST:PORT` address to listen on for other members")
	flags.StringVar(&cfg.HTTPAddr, "http-addr", cfg.HTTPAddr, "`HOST:PORT` address of the console, the HTTP API, /livez, /readyz and /metrics")
	flags.StringVar(&cfg.PprofAddr, "pprof-addr", "", "`HOST:PORT` loopback address of Go's profiler (default none)")
	flags.StringVar(&cfg.AdvertiseGRPCAddr, "advertise-grpc-addr", "", "`HOST:PORT` address that clients dial (default --grpc-addr)")
	flags.StringVar(&cfg.AdvertiseRaftAddr, "advertise-raft-addr", "", "`HOST:PORT` address that other members dial (default --raft-addr)")
	flags.BoolVar(&cfg.Auth, "auth", false, "refuse callers without a token, or a client certificate, whose role allows the request")
	flags.StringVar(&cfg.BootstrapTokenFile, "bootstrap-token-file", "",
		"`FILE` file with a token for the first admin, which counts until the file is removed. Only with --auth")
	flags.BoolVar(&cfg.Insecure, "insecure", false, "allow connections from other machines without certificates")
	addHTTPFlags(flags, cfg)
	flags.BoolVar(&cfg.HTTPProbesOnly, "http-probes-only", false, "turn the console and the HTTP API off; probes, /metrics and /v1/health stay")
}

// addHTTPFlags adds the flags that say who may use the console and the HTTP API.
func addHTTPFlags(flags *pflag.FlagSet, cfg *server.Config) {
	flags.BoolVar(&cfg.HTTPAllowUnauthenticated, "http-allow-unauthenticated", false,
		"let other machines read and change everything through the console and the HTTP API, without --auth or a client certificate")
	flags.Var(repeatableListFlag{(*commaListFlag)(&cfg.HTTPAllowedHosts)}, "http-allowed-hosts",
		"`NAMES` further host names of the console and the HTTP API, with commas, such as the name of a proxy. "+
			"Without authentication, the data folder of a release without the console needs localhost here")
}

// addIntervalFlags adds the heartbeat, lease and timeout flags that "metasrv server" and "metasrv
// dev" share.
func addIntervalFlags(flags *pflag.FlagSet, cfg *server.Config) {
	flags.DurationVar(&cfg.HeartbeatInterval, "heartbeat-interval", cfg.HeartbeatInterval, "`DURATION` time between two heartbeats of a node")
	flags.DurationVar(&cfg.SuspectAfter, "suspect-after", cfg.SuspectAfter, "`DURATION` silence after which a datanode gets no new regions")
	flags.DurationVar(&cfg.RepairAfter, "repair-after", cfg.RepairAfter,
		"`DURATION` silence of a datanode after which its replicas are rebuilt on other datanodes; 0: never. Only for a new "+
			"cluster; later, use: metactl config set repair-after")
	flags.DurationVar(&cfg.DownAfter, "down-after", cfg.DownAfter, "`DURATION` silence after which a node counts as down")
	flags.DurationVar(&cfg.RegionLease, "region-lease", cfg.RegionLease,
		"`DURATION` how long a datanode may serve its regions after a heartbeat that was answered. Only for a new cluster; "+
			"later, use: metactl config set lease")
	flags.DurationVar(&cfg.LoadWindow, "load-window", cfg.LoadWindow,
		"`DURATION` how often the loads of regions are recorded and balanced. Only tests and demonstrations need a shorter time, such as 10s")
	flags.DurationVar(&cfg.ShutdownTimeout, "shutdown-timeout", cfg.ShutdownTimeout, "`DURATION` how long an orderly stop waits for running requests")
}

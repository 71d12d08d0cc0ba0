package server

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/metasrv/metasrv/audit/trail"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/scheduler/capacity"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/server/internal/hostport"
)

// The default addresses are on loopback, so other machines can't connect unless the operator allows
// it.
const (
	DefaultGRPCAddr = "127.0.0.1:3002"
	DefaultRaftAddr = "127.0.0.1:3003"
	DefaultHTTPAddr = "127.0.0.1:3004"
)

// Config holds the settings of one member. Use Default to get initial values.
type Config struct {
	// NodeID is the member's name in the cluster. It never changes. See also MemberID.
	NodeID string
	// DataDir is the folder with the member's log and state.
	DataDir string
	// LongestLease is the longest region lease duration configured since the backup was taken, or 0
	// if the duration was never increased. Only restores and recoveries use it.
	LongestLease time.Duration
	// Rehearsal makes Restore and RestoreFrom create a copy that is safe beside the original
	// cluster. The state keeps that mark, so Start doesn't need the field.
	Rehearsal bool

	// GRPCAddr, RaftAddr and HTTPAddr are the addresses to listen on, as host:port.
	GRPCAddr, RaftAddr, HTTPAddr string
	// PprofAddr is the address of Go's profiler, which must be on loopback. If it is empty, the
	// profiler is off.
	PprofAddr string
	// AdvertiseGRPCAddr and AdvertiseRaftAddr are the addresses that clients and peers dial. Each
	// defaults to the corresponding listen address.
	AdvertiseGRPCAddr, AdvertiseRaftAddr string

	// InitialCluster lists the initial members of a new cluster, including this member. If it is
	// empty, the member bootstraps a single-member cluster. It is ignored once the member has data.
	InitialCluster []raftfsm.Server
	// InitialClusterState selects whether a member without data bootstraps a new cluster or waits
	// to join an existing one.
	InitialClusterState raftfsm.ClusterState
	// ExpectedClusterID, unless 0, is the only cluster that the member opens, joins or restores. It
	// prevents a bootstrap.
	ExpectedClusterID uint64
	// Peers, LookupHost and ReplaceLostMember have the same meaning as in raftfsm.AutoConfig.
	Peers             []string
	LookupHost        func(ctx context.Context, host string) ([]string, error)
	ReplaceLostMember bool
	// Autopilot removes dead members that others have replaced.
	Autopilot raftfsm.Autopilot
	// RestoreFrom is a backup, a location of backups, or "datanodes". If all members are empty, the
	// first initial member restores it, once for each RestoreID. That Server then fails with
	// raftfsm.ErrRestored, and the caller must start it again.
	RestoreFrom, RestoreID string

	// LeaderPriority is this member's priority for the metasrv leadership. With 0, it leads only if
	// no other member can. nil means raftfsm.DefaultLeaderPriority.
	LeaderPriority *uint32
	// Zone is the zone in which the member runs, as in the label "zone" of nodes. It may be empty.
	Zone string

	// LogStore is the format of the raft log. It must match an existing data folder.
	LogStore logstore.Kind

	// TLS configures the gRPC and HTTP ports, and PeerTLS the raft port. Empty values mean
	// plaintext. As in etcd, setting TrustedCA makes client certificates mandatory. ClientCertAuth
	// and PeerClientCertAuth require the corresponding TrustedCA.
	TLS, PeerTLS                       certs.Files
	ClientCertAuth, PeerClientCertAuth bool
	// PeerAllowed is the allowlist of CNs and URIs in peer certificates. Without an allowlist,
	// peers need the role "member" if this member's own certificate has that role.
	PeerAllowed peernet.CertAllowlist
	// AllowPlaintext accepts plaintext connections in addition to TLS, for a rolling migration to
	// TLS.
	AllowPlaintext bool
	// Insecure allows listening on non-loopback addresses without authentication.
	Insecure bool
	// HTTPAllowUnauthenticated opens the HTTP API and the console to other machines, although they
	// have neither a token nor a client certificate. It has no effect with Auth.
	HTTPAllowUnauthenticated bool
	// HTTPAllowedHosts are further names by which clients may call the HTTP API and the console.
	HTTPAllowedHosts []string
	// HTTPProbesOnly turns the HTTP API and the console off.
	HTTPProbesOnly bool

	// Auth enables access control. Each caller needs a token or a certificate with a role.
	Auth bool
	// BootstrapTokenFile is the path of a file with an admin token for the initial setup. The token
	// is valid as long as the file exists.
	BootstrapTokenFile string

	// Limits configures admission control for clients.
	Limits Limits

	// AuditLog is the path of the audit log, which has one JSON line per call. "log" selects the
	// member's own log, and "" disables the audit log. With Auth, calls are also recorded in the
	// replicated state.
	AuditLog string
	// AuditLogMaxSize is the size in bytes at which the audit log is rotated. It must be a multiple
	// of 1 MiB. AuditLogMaxFiles is the number of rotated files to keep. 0 keeps all.
	AuditLogMaxSize  uint64
	AuditLogMaxFiles int
	// Backups configures periodic backups.
	Backups Backups

	// HeartbeatInterval is the time between two heartbeats of a node.
	HeartbeatInterval time.Duration
	// SuspectAfter is how long a node may miss heartbeats before it is excluded from new
	// placements.
	SuspectAfter time.Duration
	// SuspectPhi is the threshold of the phi accrual failure detector, which can mark a node
	// suspect before SuspectAfter. 8 means a heartbeat gap with a probability of 10^-8. 0 disables
	// the detector.
	SuspectPhi float64
	// DownAfter is how long a node may miss heartbeats before it is considered down.
	DownAfter time.Duration
	// RepairAfter is how long a datanode may miss heartbeats before its replicas are rebuilt
	// elsewhere. 0 disables repairs. RepairAfter and RegionLease only initialize a new cluster.
	// After that, the cluster-wide settings apply.
	RepairAfter time.Duration
	// RegionLease is how long a node may serve its regions after a successful heartbeat.
	RegionLease time.Duration

	// LoadWindow is the interval at which region load is recorded and balanced. It must divide 10
	// minutes evenly, and 0 means 10 minutes. Shorter values are for tests and demos.
	LoadWindow time.Duration

	// MinFreeDisk is the minimum free space in bytes on the data disk. Below it, writes are
	// rejected.
	MinFreeDisk uint64

	// PlatformURL is the webhook that receives advice to add, remove or replace datanodes.
	// PlatformSecretFile contains the secret that signs these requests. If both are empty, advice
	// is only recorded.
	PlatformURL, PlatformSecretFile string
	// PlatformAuthorizationFile is an optional file with the Authorization header value or bearer
	// token for PlatformURL. It is reread for each delivery attempt.
	PlatformAuthorizationFile string

	// ShutdownTimeout is how long a graceful shutdown waits for running requests.
	ShutdownTimeout time.Duration

	// Version is the version of the program, for display.
	Version string
	Logger  *slog.Logger
	// LogLines returns the most recent log lines. Settings returns the program's settings without
	// secrets. Both are for the debug bundle and may be nil.
	LogLines, Settings func() []byte
	// TracerProvider creates request spans. If it is nil, tracing is disabled and has no overhead.
	TracerProvider trace.TracerProvider
	// Network is the transport between members. The default is TCP.
	Network peernet.Network
	// Listen creates the listeners for the client ports. The default is TCP.
	Listen func(addr string) (net.Listener, error)
	// DialMember opens the connections to the client ports of other members. The default is TCP.
	DialMember func(ctx context.Context, addr string) (net.Conn, error)
	// DialPlatform opens the connections to PlatformURL. The default is TCP.
	DialPlatform func(ctx context.Context, addr string) (net.Conn, error)
	// Timing configures raft's timeouts and intervals. The default is raftfsm.DefaultTiming.
	Timing raftfsm.Timing
	// Log is the retention policy of the raft log. The default is logstore.DefaultRetention.
	Log logstore.Retention
	// SessionTTL and the fields below it have the same meaning and defaults as in raftfsm.Config.
	SessionTTL    time.Duration
	Disk          func(write func() error) error
	LogDisk       func(call logstore.Call, do func() error) error
	LogCacheBytes int
}

// Default returns the default configuration. The caller must set NodeID and DataDir.
func Default() Config {
	beats := heartbeat.DefaultConfig()
	return Config{
		GRPCAddr:            DefaultGRPCAddr,
		RaftAddr:            DefaultRaftAddr,
		HTTPAddr:            DefaultHTTPAddr,
		InitialClusterState: raftfsm.ClusterNew,
		Autopilot:           raftfsm.Autopilot{DeadMemberTimeout: raftfsm.DefaultDeadMemberTimeout},
		LogStore:            logstore.Bolt,
		Limits:              DefaultLimits(),
		Backups:             DefaultBackups(),
		HeartbeatInterval:   beats.Interval,
		SuspectAfter:        beats.SuspectAfter,
		SuspectPhi:          beats.SuspectPhi,
		DownAfter:           beats.DownAfter,
		RepairAfter:         10 * time.Minute,
		RegionLease:         beats.Lease,
		LoadWindow:          maxLoadWindow,
		MinFreeDisk:         256 << 20,
		AuditLogMaxSize:     100 << 20,
		AuditLogMaxFiles:    10,
		ShutdownTimeout:     5 * time.Second,
		Version:             "devel",
		Logger:              slog.Default(),
		Network:             peernet.TCP{},
		Listen:              listenTCP,
		Timing:              raftfsm.DefaultTiming(),
		Log:                 logstore.DefaultRetention(),
	}
}

// Bounds of Config.LoadWindow. The maximum is 10 minutes, the resolution of the load history and of
// forecasts.
const minLoadWindow, maxLoadWindow = 10 * time.Second, load.Window * time.Second

// heartbeatConfig returns the heartbeat and failure detection settings. After a leader change,
// nodes have a grace period of DownAfter to send their first heartbeat.
func (c *Config) heartbeatConfig() heartbeat.Config {
	return heartbeat.Config{
		Interval: c.HeartbeatInterval, SuspectAfter: c.SuspectAfter, SuspectPhi: c.SuspectPhi, DownAfter: c.DownAfter, Grace: c.DownAfter,
		Lease: c.RegionLease,
	}
}

// schedulerFlags returns the subset of the configuration that the scheduler loops use.
func (c *Config) schedulerFlags() control.Flags {
	return control.Flags{Beats: c.heartbeatConfig(), RepairAfter: c.RepairAfter, LoadWindow: c.LoadWindow}
}

// ConfigError reports an invalid option and how to correct it.
type ConfigError struct {
	// Flag is the name of the option on the command line, without dashes, such as grpc-addr.
	Flag    string
	Message string
}

func (e *ConfigError) Error() string {
	return fmt.Sprintf("--%s (or %s): %s", e.Flag, EnvName(e.Flag), e.Message)
}

// EnvName returns the environment variable of an option, such as METASRV_GRPC_ADDR for grpc-addr.
func EnvName(flag string) string {
	return "METASRV_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

func flagError(flag, format string, args ...any) error {
	return &ConfigError{Flag: flag, Message: fmt.Sprintf(format, args...)}
}

// newPlatformClient returns the webhook client that sends scaling advice to PlatformURL, or nil if
// no URL is configured.
func (c *Config) newPlatformClient() (*capacity.Platform, error) {
	if c.PlatformURL == "" {
		return nil, nil
	}
	text, err := os.ReadFile(c.PlatformSecretFile)
	if err != nil {
		return nil, flagError("platform-secret-file", "%v", err)
	}
	secret, err := capacity.ParseSecret(string(text))
	if err != nil {
		return nil, flagError("platform-secret-file", "%s %v", c.PlatformSecretFile, err)
	}
	p := capacity.NewPlatform(c.PlatformURL, secret)
	if c.DialPlatform != nil {
		p.DialWith(c.DialPlatform)
	}
	if file := c.PlatformAuthorizationFile; file != "" {
		p.Authorization = func() (string, error) { return readAuthorization(file) }
		if _, err := p.Authorization(); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// readAuthorization reads the Authorization header value for the platform webhook from file.
func readAuthorization(file string) (string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", flagError("platform-authorization-file", "%v", err)
	}
	value, err := capacity.ParseAuthorization(string(text))
	if err != nil {
		return "", flagError("platform-authorization-file", "%s %v", file, err)
	}
	return value, nil
}

func (c *Config) advertisedRaftAddr() string {
	return cmp.Or(c.AdvertiseRaftAddr, c.RaftAddr)
}

// ParseInitialCluster parses a list of members in the form "id=raft-addr,id=raft-addr".
func ParseInitialCluster(s string) ([]raftfsm.Server, error) {
	return parseMembers("initial-cluster", s)
}

// parseMembers parses s as "id=raft-addr,id=raft-addr". flag is the option name for error messages.
func parseMembers(flag, s string) ([]raftfsm.Server, error) {
	if strings.TrimSpace(s) == "" {
		return nil, nil
	}
	var peers []raftfsm.Server
	seen := map[string]bool{}
	for part := range strings.SplitSeq(s, ",") {
		id, addr, ok := strings.Cut(strings.TrimSpace(part), "=")
		if !ok || id == "" {
			return nil, flagError(flag, "%q is not id=host:port", part)
		}
		if _, err := hostport.Host(addr); err != nil {
			return nil, flagError(flag, "address of member %s: %q: %v", id, addr, err)
		}
		if seen[id] {
			return nil, flagError(flag, "names member %s twice", id)
		}
		seen[id] = true
		peers = append(peers, raftfsm.Server{ID: id, RaftAddr: addr})
	}
	return peers, nil
}

func memberIDs(peers []raftfsm.Server) []string {
	ids := make([]string, len(peers))
	for i, p := range peers {
		ids[i] = p.ID
	}
	return ids
}

// auditLogToMainLog is the Config.AuditLog value that sends audit records to the member's own log.
const auditLogToMainLog = "log"

// openAuditLog opens the configured audit log. It returns nil if AuditLog is empty.
func (c *Config) openAuditLog() (trail.Log, error) {
	switch c.AuditLog {
	case "":
		return nil, nil
	case auditLogToMainLog:
		return trail.ToLogger(c.Logger), nil
	}
	log, err := trail.OpenFile(trail.FileConfig{Path: c.AuditLog, MaxMiB: int(c.AuditLogMaxSize >> 20), MaxFiles: c.AuditLogMaxFiles})
	if err != nil {
		return nil, flagError("audit-log", "%v", err)
	}
	return log, nil
}

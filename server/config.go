package server

import (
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

// Config has the settings of one member. Default returns the settings of `metasrv dev`, without a
// data folder.
type Config struct {
	// NodeID is the member's name in the cluster. It never changes.
	NodeID string
	// DataDir is the folder with the member's log and state.
	DataDir string
	// LongestLease is only for Restore and Recover. It is the longest region lease that the cluster
	// has used since the backup. 0 means that the lease was not raised.
	LongestLease time.Duration

	// GRPCAddr, RaftAddr and HTTPAddr are the addresses to listen on, as host:port.
	GRPCAddr, RaftAddr, HTTPAddr string
	// PprofAddr is the address of Go's profiler, which must be on loopback. If it is empty, the
	// profiler is off.
	PprofAddr string
	// AdvertiseGRPCAddr and AdvertiseRaftAddr are the addresses that others dial. If one is empty,
	// others dial the address that the member listens on.
	AdvertiseGRPCAddr, AdvertiseRaftAddr string

	// InitialCluster has the initial members of a new cluster, including this member. If it is
	// empty, this member bootstraps a cluster alone. A member that has run before ignores it.
	InitialCluster []raftfsm.Server
	// InitialClusterState applies to a member without data. The member either bootstraps a cluster,
	// or waits until it is added to one.
	InitialClusterState raftfsm.ClusterState

	// LeaderPriority is this member's priority for the metasrv leadership. With 0, it leads only if
	// no other member can. nil means raftfsm.DefaultLeaderPriority.
	LeaderPriority *uint32

	// LogStore is the format of the raft log. An existing data folder keeps its format.
	LogStore logstore.Kind

	// TLS has the files for the gRPC and the HTTP port, PeerTLS the files for the raft port. If
	// they are empty, the connections are plaintext. As in etcd, the other side needs a certificate
	// if TrustedCA is set. With ClientCertAuth or PeerClientCertAuth, TrustedCA must be set.
	TLS, PeerTLS                       certs.Files
	ClientCertAuth, PeerClientCertAuth bool
	// PeerAllowed is the allowlist of names for the certificates of other members. Without
	// names, the certificate needs the role member if the certificate in PeerTLS has that role.
	PeerAllowed peernet.Allowed
	// AllowPlaintext also allows connections without TLS, while a running cluster is switched to
	// TLS member by member.
	AllowPlaintext bool
	// Insecure allows the member to listen on addresses beyond loopback, although anyone who
	// reaches them is served.
	Insecure bool

	// Auth makes the member check its callers: each needs a token or a certificate with a role.
	Auth bool
	// BootstrapTokenFile has a token with the role admin, for the first admin of a cluster. The
	// token is valid as long as the file exists.
	BootstrapTokenFile string

	// Limits has the admission limits for clients.
	Limits Limits

	// AuditLog is the file that gets a line of JSON for each audited call, or "log" for the log of
	// the member. If it is empty, there is no such file. With Auth, the calls are also in the
	// replicated state.
	AuditLog string
	// AuditLogMaxSize is the size in bytes, in whole MiB, at which the file is renamed and a new
	// one begins. AuditLogMaxFiles is the number of renamed files that are kept. 0 keeps all.
	AuditLogMaxSize  uint64
	AuditLogMaxFiles int
	// Backups has the schedule of backups.
	Backups Backups

	// HeartbeatInterval is the time between two heartbeats of a node.
	HeartbeatInterval time.Duration
	// SuspectAfter is how long a node may be silent before it gets no new regions.
	SuspectAfter time.Duration
	// SuspectPhi makes a node suspect before SuspectAfter, if its silence is unlikely by its own
	// history. 8 means a probability of 1 in 10^8. 0 turns this check off.
	SuspectPhi float64
	// DownAfter is how long a node may be silent before it counts as down.
	DownAfter time.Duration
	// RepairAfter is how long a datanode may be silent before its replicas are rebuilt on other
	// datanodes. 0 turns repairs off. RepairAfter and RegionLease are only the initial settings of
	// a new cluster. Later changes are made for the whole cluster.
	RepairAfter time.Duration
	// RegionLease is how long a node may serve its regions after a heartbeat that was served.
	RegionLease time.Duration

	// LoadWindow is the time after which the loads of regions are recorded and balanced. It is 10
	// minutes, except in tests and demonstrations. It has to divide 10 minutes. 0 stands for 10
	// minutes.
	LoadWindow time.Duration

	// MinFreeDisk is the free space in bytes that the disk of the data folder must have. With less
	// free space, writes are refused.
	MinFreeDisk uint64

	// PlatformURL is where the platform that runs the datanodes gets advice to add, remove or
	// replace one. PlatformSecretFile has the secret that signs the advice. If both are empty,
	// advice is only recorded.
	PlatformURL, PlatformSecretFile string
	// PlatformAuthorizationFile has the value of the header Authorization for the platform, or a
	// bearer token. It is read for each attempt. It may be empty.
	PlatformAuthorizationFile string

	// ShutdownTimeout is how long a graceful shutdown waits for running requests.
	ShutdownTimeout time.Duration

	// Version is the version of the program, for display.
	Version string
	Logger  *slog.Logger
	// LogLines returns the last lines of the log, and Settings the settings of the program without
	// secrets. Maintenance.Debug includes both in the debug bundle. They may be nil.
	LogLines, Settings func() []byte
	// TracerProvider creates the spans of requests. The default is none, which costs nothing.
	TracerProvider trace.TracerProvider
	// Network connects the members. The default is TCP.
	Network peernet.Network
	// Listen opens the ports for clients. The default is TCP.
	Listen func(addr string) (net.Listener, error)
	// DialPlatform opens the connections to PlatformURL. The default is TCP.
	DialPlatform func(ctx context.Context, addr string) (net.Conn, error)
	// Timing has the intervals of raft. The default is raftfsm.DefaultTiming.
	Timing raftfsm.Timing
	// Log says how much of the raft log is kept. The default is logstore.DefaultRetention.
	Log logstore.Retention
	// SessionTTL and the fields below it have the same meaning and defaults as in raftfsm.Config.
	SessionTTL    time.Duration
	Disk          func(write func() error) error
	LogDisk       func(call logstore.Call, do func() error) error
	LogCacheBytes int
}

// Default returns a configuration that lacks only NodeID and DataDir.
func Default() Config {
	beats := heartbeat.DefaultConfig()
	return Config{
		GRPCAddr:            DefaultGRPCAddr,
		RaftAddr:            DefaultRaftAddr,
		HTTPAddr:            DefaultHTTPAddr,
		InitialClusterState: raftfsm.ClusterNew,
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

// The loads of regions are remembered and forecast as means of 10 minutes.
const minLoadWindow, maxLoadWindow = 10 * time.Second, load.Window * time.Second

// heartbeatConfig returns the settings for nodes. A new metasrv leader gives each node DownAfter
// for its first heartbeat, and then counts a silent node as down.
func (c *Config) heartbeatConfig() heartbeat.Config {
	return heartbeat.Config{
		Interval: c.HeartbeatInterval, SuspectAfter: c.SuspectAfter, SuspectPhi: c.SuspectPhi, DownAfter: c.DownAfter, Grace: c.DownAfter,
		Lease: c.RegionLease,
	}
}

// schedulerFlags returns the flags for the loops of the metasrv leader.
func (c *Config) schedulerFlags() control.Flags {
	return control.Flags{Beats: c.heartbeatConfig(), RepairAfter: c.RepairAfter, LoadWindow: c.LoadWindow}
}

// ConfigError is an error in one option. The message says how to correct the option.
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

// platform returns the platform that runs the datanodes, or nil if none is configured.
func (c *Config) platform() (*capacity.Platform, error) {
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

// readAuthorization returns the header Authorization for the platform.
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

func (c *Config) advertisedRaft() string {
	if c.AdvertiseRaftAddr != "" {
		return c.AdvertiseRaftAddr
	}
	return c.RaftAddr
}

// ParseInitialCluster parses a list of members in the form "id=raft-addr,id=raft-addr".
func ParseInitialCluster(s string) ([]raftfsm.Server, error) {
	return parseMembers("initial-cluster", s)
}

// parseMembers parses a list of members from the option flag.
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

// auditToLog is the value of Config.AuditLog that stands for the log of the member.
const auditToLog = "log"

// openAuditLog opens the audit log. It returns nil if there is none.
func (c *Config) openAuditLog() (trail.Log, error) {
	switch c.AuditLog {
	case "":
		return nil, nil
	case auditToLog:
		return trail.ToLogger(c.Logger), nil
	}
	log, err := trail.OpenFile(trail.FileConfig{Path: c.AuditLog, MaxMiB: int(c.AuditLogMaxSize >> 20), MaxFiles: c.AuditLogMaxFiles})
	if err != nil {
		return nil, flagError("audit-log", "%v", err)
	}
	return log, nil
}

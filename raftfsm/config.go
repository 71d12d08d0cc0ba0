package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// ClusterState selects whether a member without data bootstraps a cluster or waits to be added to
// one.
type ClusterState string

// The values of ClusterState.
const (
	// ClusterNew: a member without data bootstraps the cluster together with the other members of
	// InitialCluster.
	ClusterNew ClusterState = "new"
	// ClusterExisting: a member without data waits until the cluster adds it.
	ClusterExisting ClusterState = "existing"
	// ClusterAuto: a member without data joins the cluster of its peers by itself. It bootstraps
	// one only if all peers are empty. InitialCluster then identifies members by their addresses,
	// and each new data folder needs a new MemberID: see NewMemberID.
	ClusterAuto ClusterState = "auto"
)

// ErrClusterStateNeeded is returned if the member has no data and InitialClusterState is not set.
// Bootstrapping is never the default: after a data loss, it would discard commands that the other
// members have acknowledged.
var ErrClusterStateNeeded = errors.New("this member has no data: choose whether it bootstraps a new cluster or waits to be added to an existing one")

// Server is the id and the address of a member in the raft configuration.
type Server struct {
	ID       string
	RaftAddr string
}

// Config describes one member.
type Config struct {
	// MemberID is the permanent id of the member. InitialCluster must contain it if the cluster is
	// new.
	MemberID string
	// DataDir is the folder of the log and the checkpoint. Open creates it.
	DataDir string
	// RaftAddr is the address to listen on for other members. The advertised address is
	// Member.RaftAddr.
	RaftAddr string
	// Member is the record that this member publishes about itself. Open sets its id and its
	// command version.
	Member *storagepb.MemberRecord
	// InitialCluster lists the initial members. It is read only while the member has no data.
	InitialCluster []Server
	// InitialClusterState must be set if the member has no data. Otherwise Open returns
	// ErrClusterStateNeeded.
	InitialClusterState ClusterState
	// Auto holds the settings of ClusterAuto.
	Auto AutoConfig
	// Autopilot applies while this member is the metasrv leader.
	Autopilot Autopilot
	// ReservedStops, if set, returns the members whose stop is reserved. A membership change is
	// refused if it would cost the majority together with these stops.
	ReservedStops func() []string
	// ExpectedClusterID, unless 0, is the only cluster that the member opens or joins. It prevents
	// a bootstrap.
	ExpectedClusterID uint64
	// AloneAfter is how long to wait before bootstrapping a single-member cluster. If this member
	// has merely lost its data, its former peers can connect meanwhile and prevent the bootstrap. 0
	// means no wait. With ClusterAuto, it delays each bootstrap and restore.
	AloneAfter time.Duration
	// Appliers execute the commands. They must not be shared between members, because an applier
	// may reuse its buffers across commands.
	Appliers []state.Applier
	// Duties runs in its own goroutine while this member is the metasrv leader. Its context is
	// cancelled when the leadership is lost. It is called once per term, and calls never overlap.
	// An error stops the Node.
	Duties func(ctx context.Context, l Leadership) error
	// AnswerPeer, if set, handles non-raft requests from other members. It returns nil for an
	// unknown request type.
	AnswerPeer func(*peerpb.Request) *peerpb.Response
	// NotReady, if set, returns why clients should use another member, or "" if this member is
	// ready. The metasrv leader collects the result from each voter.
	NotReady func() string
	// Notices, if set, returns this member's warnings for an operator. The metasrv leader collects
	// them from each voter.
	Notices func() []string
	// Report, if set, adds this member's problems and its observations of nodes to the status
	// report for the metasrv leader. It must not block.
	Report func(*peerpb.MemberReport)
	// LeaderPriority ranks this member as a candidate for the leadership. The metasrv leader hands
	// over to an eligible voter with a higher priority. With 0, the member leads only if no other
	// can. The default is DefaultLeaderPriority.
	LeaderPriority *uint32
	// Network connects the members. The default is TCP.
	Network peernet.Network
	Logger  *slog.Logger
	Timing  Timing
	Log     logstore.Retention
	// LogStore is the storage format of the log. The default is logstore.Bolt. Open returns a
	// logstore.KindError if the data folder has a log in another format.
	LogStore logstore.Kind
	// SessionTTL is how long an idle client session is kept. It only initializes a new cluster;
	// afterwards the replicated cluster setting applies. The default is DefaultSessionTTL.
	SessionTTL time.Duration
	// MinFreeDisk is the minimum free disk space for the data folder, in bytes. Below it, writes
	// are refused. 0 means no limit.
	MinFreeDisk uint64
	// Disk, if set, is called for each write to the log and to the checkpoint. It must call write,
	// and may wait before and after that. Tests use it to simulate slow disks.
	Disk func(write func() error) error
	// LogDisk, if set, intercepts each call to the log store. It must either call do or return an
	// error. Tests use it to simulate failing writes and slow reads.
	LogDisk func(call logstore.Call, do func() error) error
	// LogSynced, if set, is called after each write of log entries. took is how long the write and
	// its sync took.
	LogSynced func(took time.Duration)
	// LogCacheBytes limits the memory for the latest log entries. Default 16 MiB.
	LogCacheBytes int
	// CommandVersion is the highest command version that the member supports. The default is the
	// version of this build. Tests use it to simulate other releases.
	CommandVersion uint32

	// wrapLog, freeSpace and beforeInstallCall let tests simulate disks that fail.
	wrapLog           func(logstore.DB) logstore.DB
	freeSpace         func(dir string) (uint64, error)
	beforeInstallCall func(what string)
	// wal lets tests inspect segment files and make them small.
	wal logstore.WALOptions
}

// Timing holds the timeouts and intervals of a Node.
type Timing struct {
	// Heartbeat is how long a follower waits for the metasrv leader before it starts an election.
	Heartbeat time.Duration
	// Election is how long a candidate waits for votes.
	Election time.Duration
	// LeaderLease is how long a metasrv leader keeps the leadership without contact to a majority.
	LeaderLease time.Duration
	// PeerTimeout is the timeout of one request to another member.
	PeerTimeout time.Duration
	// Fresh is the interval of the background read barriers that measure a member's staleness,
	// which stale reads report. They are skipped while linearizable reads keep the measurement
	// current. 0 disables them.
	Fresh time.Duration
	// Flush is the maximum delay before a change is written to the checkpoint. Meanwhile the log
	// keeps the change durable.
	Flush time.Duration
	// FlushBytes and FlushReplay bound the log replay after a crash. A checkpoint is written early
	// once the entries since the last one total FlushBytes, or took FlushReplay of CPU time to
	// apply. A FlushReplay of 0 means no limit.
	FlushBytes  int
	FlushReplay time.Duration
	// Compare is how often members compare the hashes of their states.
	Compare time.Duration
	// DiskTimeout is the timeout of a disk operation. When it expires, the member stops, so that
	// the cluster continues without it. 0 means no limit. A checkpoint write gets extra time
	// according to its size.
	DiskTimeout time.Duration
}

// DefaultTiming returns a Timing for members in one geographic region with ordinary disks.
func DefaultTiming() Timing {
	return Timing{
		Heartbeat:   300 * time.Millisecond,
		Election:    300 * time.Millisecond,
		LeaderLease: 280 * time.Millisecond,
		PeerTimeout: 2 * time.Second,
		Fresh:       time.Second,
		Flush:       40 * time.Second,
		FlushBytes:  256 << 20,
		FlushReplay: 3 * time.Second,
		Compare:     10 * time.Second,
		DiskTimeout: 8 * time.Second,
	}
}

// WithElection returns t with another election timeout. A follower starts an election if it hears
// nothing from the metasrv leader for the timeout. A metasrv leader without contact to a majority
// steps down a little earlier.
func (t Timing) WithElection(timeout time.Duration) Timing {
	t.Heartbeat, t.Election, t.LeaderLease = timeout, timeout, timeout*14/15
	return t
}

func (c *Config) setDefaults() {
	if c.Network == nil {
		c.Network = peernet.TCP{}
	}
	if c.Auto.LookupHost == nil {
		c.Auto.LookupHost = net.DefaultResolver.LookupHost
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Timing == (Timing{}) {
		c.Timing = DefaultTiming()
	}
	if c.Timing.Compare == 0 {
		c.Timing.Compare = DefaultTiming().Compare
	}
	if c.Log == (logstore.Retention{}) {
		c.Log = logstore.DefaultRetention()
	}
	if c.CommandVersion == 0 {
		c.CommandVersion = machine.EntryVersion
	}
	if c.LeaderPriority == nil {
		c.LeaderPriority = new(uint32(DefaultLeaderPriority))
	}
	if c.Disk == nil {
		c.Disk = writeDirectly
	}
	if c.LogDisk != nil && c.wrapLog == nil {
		c.wrapLog = logstore.Hook(c.LogDisk)
	}
	if c.LogCacheBytes == 0 {
		c.LogCacheBytes = logstore.DefaultCacheBytes
	}
	if c.SessionTTL == 0 {
		c.SessionTTL = DefaultSessionTTL
	}
	if c.Duties == nil {
		c.Duties = func(ctx context.Context, _ Leadership) error {
			<-ctx.Done()
			return nil
		}
	}
}

// writeDirectly is the default of Config.Disk. It writes without delay.
func writeDirectly(write func() error) error { return write() }

// Validate returns an error for the first invalid field.
func (c *Config) Validate() error {
	switch {
	case c.MemberID == "":
		return errors.New("MemberID is empty")
	case c.DataDir == "":
		return errors.New("DataDir is empty")
	case c.RaftAddr == "":
		return errors.New("RaftAddr is empty")
	case c.Member.GetRaftAddr() == "":
		return errors.New("Member.RaftAddr is empty")
	case c.SessionTTL < time.Millisecond:
		return fmt.Errorf("SessionTTL is %s, but must be at least 1 ms", c.SessionTTL)
	case c.LogStore != "" && c.LogStore != logstore.Bolt && c.LogStore != logstore.WAL:
		return fmt.Errorf("LogStore is %q, but must be %q or %q", c.LogStore, logstore.Bolt, logstore.WAL)
	case !slices.Contains([]ClusterState{ClusterNew, ClusterExisting, ClusterAuto, ""}, c.InitialClusterState):
		return fmt.Errorf("InitialClusterState is %q, but must be %q, %q or %q", c.InitialClusterState, ClusterNew, ClusterExisting, ClusterAuto)
	case c.InitialClusterState == ClusterAuto && len(c.InitialCluster) == 0:
		return initialClusterError("is empty")
	}
	return nil
}

// InitialClusterError reports that Config.InitialCluster is invalid for bootstrapping a cluster.
type InitialClusterError struct {
	// Problem describes the mistake, such as `names member "a" twice`. Callers prefix it with the
	// name of the field or flag.
	Problem string
}

func (e *InitialClusterError) Error() string { return "InitialCluster " + e.Problem }

func initialClusterError(format string, args ...any) error {
	return &InitialClusterError{Problem: fmt.Sprintf(format, args...)}
}

// validateInitialCluster returns an InitialClusterError if this member can't bootstrap the cluster
// that InitialCluster describes.
func (c *Config) validateInitialCluster() error {
	ids, addrs := map[string]bool{}, map[string]bool{}
	for _, s := range c.InitialCluster {
		switch {
		case s.ID == "" || s.RaftAddr == "":
			return initialClusterError("has an entry without an id or an address: %q=%q", s.ID, s.RaftAddr)
		case ids[s.ID]:
			return initialClusterError("names member %q twice", s.ID)
		case addrs[s.RaftAddr]:
			return initialClusterError("names address %s twice", s.RaftAddr)
		case s.ID == c.MemberID && s.RaftAddr != c.Member.RaftAddr:
			return initialClusterError("has the address %s for this member %q, but the member advertises %s", s.RaftAddr, s.ID, c.Member.RaftAddr)
		}
		ids[s.ID], addrs[s.RaftAddr] = true, true
	}
	if !ids[c.MemberID] {
		return initialClusterError("doesn't name this member %q: add %s=%s", c.MemberID, c.MemberID, c.Member.RaftAddr)
	}
	return nil
}

package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// ClusterState says whether a member without data bootstraps a cluster or waits to be added to one.
type ClusterState string

// The values of ClusterState.
const (
	// ClusterNew: a member without data bootstraps the cluster together with the other members of
	// InitialCluster.
	ClusterNew ClusterState = "new"
	// ClusterExisting: a member without data waits until the cluster adds it.
	ClusterExisting ClusterState = "existing"
)

// ErrClusterStateNeeded says that the member has no data, and that InitialClusterState is not set.
// Bootstrapping a cluster is never the default: after a loss of data, it would discard commands
// that the other members have acknowledged.
var ErrClusterStateNeeded = errors.New("this member has no data: choose whether it bootstraps a new cluster or waits to be added to an existing one")

// Server is the id and the address of a member in the raft configuration.
type Server struct {
	ID       string
	RaftAddr string
}

// Config describes one member.
type Config struct {
	// MemberID names the member forever. InitialCluster must contain it if the cluster is new.
	MemberID string
	// DataDir is the folder of the log and the checkpoint. Open creates it.
	DataDir string
	// RaftAddr is the address to listen on for other members. Member has the address that they
	// dial.
	RaftAddr string
	// Member is the record that this member publishes about itself. Open sets its id and its
	// command version.
	Member *storagepb.MemberRecord
	// InitialCluster lists the initial members. It is read only while the member has no data.
	InitialCluster []Server
	// InitialClusterState must be set if the member has no data. Otherwise Open returns
	// ErrClusterStateNeeded.
	InitialClusterState ClusterState
	// AloneAfter is how long a member that bootstraps a cluster alone waits for members of a
	// cluster that still know it. 0 means that it bootstraps the cluster at once.
	AloneAfter time.Duration
	// Appliers execute the commands. No other member may share them, because they may reuse the
	// memory of one command for the next.
	Appliers []state.Applier
	// Duties runs in its own goroutine while this member is the metasrv leader. Its context ends
	// when the leadership is lost. It is called again in the next term, but not before the previous
	// call has returned. An error ends the node.
	Duties func(ctx context.Context, l Leadership) error
	// AnswerPeer, if set, responds to requests of other members that are not about raft. It returns
	// nil for a request that it doesn't know.
	AnswerPeer func(*peerpb.Request) *peerpb.Response
	// NotReady, if set, returns why clients should use another member, or "" if this one is ready.
	// The metasrv leader asks each voter for it.
	NotReady func() string
	// Notices, if set, returns this member's warnings for an operator. The metasrv leader asks each
	// voter for it, too.
	Notices func() []string
	// Report, if set, adds to the report that the metasrv leader gets: the problems of this member,
	// and what it knows about nodes. It must not block.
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
	// SessionTTL is how long a session is remembered after its last use. A new cluster starts with
	// this value. From then on, the cluster's replicated configuration counts. The default is
	// DefaultSessionTTL.
	SessionTTL time.Duration
	// MinFreeDisk is the free space in bytes on the disk of the data folder below which writes are
	// refused. 0 means no limit.
	MinFreeDisk uint64
	// Disk, if set, is called for each write to the log and to the checkpoint. It must call write,
	// and may wait before and after that. Tests use it to simulate slow disks.
	Disk func(write func() error) error
	// LogDisk, if set, is called for each call to the log. It must call do or return another error.
	// Tests use it to simulate disks that refuse some writes or read slowly.
	LogDisk func(call logstore.Call, do func() error) error
	// LogSynced, if set, is called after each write of log entries. took is how long the write and
	// its sync took.
	LogSynced func(took time.Duration)
	// LogCacheBytes limits the memory for the latest log entries. Default 16 MiB.
	LogCacheBytes int
	// CommandVersion is the highest command version that the member knows. The default is the
	// version of this build. Tests use it to simulate other releases.
	CommandVersion uint32

	// wrapLog, freeSpace and beforeInstallCall let tests simulate disks that fail.
	wrapLog           func(logstore.DB) logstore.DB
	freeSpace         func(dir string) (uint64, error)
	beforeInstallCall func(what string)
	// wal lets tests inspect segment files and make them small.
	wal logstore.WALOptions
}

// Timing holds the intervals of the node.
type Timing struct {
	// Heartbeat is how long a follower waits for the metasrv leader before it starts an election.
	Heartbeat time.Duration
	// Election is how long a candidate waits for votes.
	Election time.Duration
	// LeaderLease is how long a metasrv leader keeps the leadership without contact to a majority.
	LeaderLease time.Duration
	// PeerTimeout limits one exchange with another member.
	PeerTimeout time.Duration
	// Fresh is how often a member measures the staleness of its state if there are no linearizable
	// reads. Stale reads report this age. 0 means never.
	Fresh time.Duration
	// Flush is how long a change may wait until it is in the checkpoint on disk. It is durable in
	// the log before.
	Flush time.Duration
	// FlushBytes and FlushReplay limit the entries that a killed member executes again at its next
	// start. The checkpoint is written at once when the entries that it lacks reach FlushBytes, or
	// when their execution took FlushReplay of processor time. FlushReplay of 0 means no limit.
	FlushBytes  int
	FlushReplay time.Duration
	// Compare is how often members compare the hashes of their states.
	Compare time.Duration
	// DiskTimeout is how long a call to the disk may take. After that the member stops, so that the
	// other members go on without it. 0 means no limit. A flush may take longer, depending on its
	// size.
	DiskTimeout time.Duration
}

// DefaultTiming returns the intervals for members in one region on disks of usual speed.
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

// Validate returns an error that names the first field at fault.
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
	case !slices.Contains([]ClusterState{ClusterNew, ClusterExisting, ""}, c.InitialClusterState):
		return fmt.Errorf("InitialClusterState is %q, but must be %q or %q", c.InitialClusterState, ClusterNew, ClusterExisting)
	}
	return nil
}

// InitialClusterError says why a member without data can't bootstrap the cluster that
// Config.InitialCluster describes.
type InitialClusterError struct {
	// Problem is a sentence without its subject, which is the list of initial members.
	Problem string
}

func (e *InitialClusterError) Error() string { return "InitialCluster " + e.Problem }

func initialClusterError(format string, args ...any) error {
	return &InitialClusterError{Problem: fmt.Sprintf(format, args...)}
}

// validateInitialCluster returns a InitialClusterError if this member can't bootstrap the cluster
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

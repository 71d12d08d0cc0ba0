package member

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/reach"
)

// Member wraps the raft node with the state that all services share. Only ID, Log and Opened may be
// called before Open.
type Member struct {
	Node
	// CheckRead authorizes each client read of the given view. It must be set before Open.
	CheckRead func(state.View) error
	// ScanLimiter limits the concurrency of expensive reads, such as list calls.
	ScanLimiter admit.ScanLimiter

	id             string
	log            *slog.Logger
	opened         chan struct{}
	term           atomic.Pointer[Term]
	shutdown       *Shutdown
	goroutines     sync.WaitGroup
	replicaCounter *observed.Counter
	reach          reach.Tracker
	announcer      membershipAnnouncer
	// identity caches the cluster identity. It is nil until that is known, and immutable
	// afterwards.
	identity atomic.Pointer[clusterIdentity]
}

// New returns a Member without a raft node. Call Open to attach the node.
func New(id string, log *slog.Logger) *Member {
	return &Member{id: id, log: log, opened: make(chan struct{}), shutdown: newShutdown()}
}

// Open attaches the raft node and closes the Opened channel.
func (m *Member) Open(node Node) {
	m.Node, m.replicaCounter = node, observed.NewCounter(node)
	close(m.opened)
}

// Opened returns a channel that is closed once the raft node is attached.
func (m *Member) Opened() <-chan struct{} { return m.opened }

// ID returns the member's name in the cluster.
func (m *Member) ID() string { return m.id }

// Log returns the member's logger.
func (m *Member) Log() *slog.Logger { return m.log }

// Shutdown returns the coordinator of the member's graceful shutdown.
func (m *Member) Shutdown() *Shutdown { return m.shutdown }

// Go runs f in a tracked goroutine, which may outlive the RPC that starts it. f must return once
// that RPC's stream closes or the member shuts down.
func (m *Member) Go(f func()) { m.goroutines.Go(f) }

// Wait blocks until all goroutines started by Member.Go have returned.
func (m *Member) Wait() { m.goroutines.Wait() }

// ReplicaCounter returns the counter of the replicas on each datanode.
func (m *Member) ReplicaCounter() *observed.Counter { return m.replicaCounter }

// Reachability returns the tracker that detects whether clients can reach the metasrv leader.
func (m *Member) Reachability() *reach.Tracker { return &m.reach }

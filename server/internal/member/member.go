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

// Member is the raft node together with the state that all services share. Before Open, only ID,
// Log and Opened may be called.
type Member struct {
	Node
	// CheckRead returns an error if clients may not read a state. It must be set before Open.
	CheckRead func(state.View) error
	// Scans limits the reads of large parts of the state.
	Scans admit.ScanLimiter

	id         string
	log        *slog.Logger
	opened     chan struct{}
	term       atomic.Pointer[Term]
	shutdown   *Shutdown
	goroutines sync.WaitGroup
	replicas   *observed.Counter
	reach      reach.Tracker
	announcer  announcer
	// identity is nil until the cluster is known. Then it never changes.
	identity atomic.Pointer[clusterIdentity]
}

// New returns a member that has no node yet.
func New(id string, log *slog.Logger) *Member {
	return &Member{id: id, log: log, opened: make(chan struct{}), shutdown: newShutdown()}
}

// Open gives the member its node.
func (m *Member) Open(node Node) {
	m.Node, m.replicas = node, observed.NewCounter(node)
	close(m.opened)
}

// Opened returns a channel that Open closes.
func (m *Member) Opened() <-chan struct{} { return m.opened }

// ID returns the member's name in the cluster.
func (m *Member) ID() string { return m.id }

// Log returns the member's logger.
func (m *Member) Log() *slog.Logger { return m.log }

// Shutdown returns the phases of the member's graceful shutdown.
func (m *Member) Shutdown() *Shutdown { return m.shutdown }

// Go runs f in a goroutine that may outlive its call. f must return when its stream has ended, or
// when the member shuts down.
func (m *Member) Go(f func()) { m.goroutines.Go(f) }

// Wait waits for the goroutines that Go has started.
func (m *Member) Wait() { m.goroutines.Wait() }

// ReplicaCounter returns the counter of the replicas on each datanode.
func (m *Member) ReplicaCounter() *observed.Counter { return m.replicas }

// Reach returns the tracker of the clients that reach this member.
func (m *Member) Reach() *reach.Tracker { return &m.reach }

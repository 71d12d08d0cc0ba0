package raftfsm

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/internal/statecheck"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/raftfsm/transport"
)

// minMessageTimeout is the lowest value of messageTimeout.
const minMessageTimeout = 10 * time.Second

// messageTimeout returns the timeout of a raft RPC. It covers the receiver's disk timeout, so that
// raft doesn't resend entries that are still being written.
func (t Timing) messageTimeout() time.Duration {
	return max(minMessageTimeout, t.DiskTimeout+disk.WriteTime(transport.MaxAppendBytes))
}

// Node is one member of the cluster. It starts and stops its components, proposes commands, and
// delegates all other calls. Each component owns its state and its locks.
type Node struct {
	cfg       Config
	log       *slog.Logger
	closeOnce sync.Once
	closeErr  error

	// Shared components.
	life      *lifecycle
	storage   *storage
	fsm       *fsm.FSM
	self      *localMember
	overrides *addressOverrides
	group     *raftGroup
	peers     *peerClient
	monitor   *memberMonitor
	links     *linkMonitor
	leader    *leaderState

	// Components for writes, reads and consistency checks.
	proposer    *proposer
	stateCheck  *statecheck.Checker
	commitGuard *commitGuard
	readIndex   *readIndex
	catchUp     *catchUpTracker
	hashes      *hashExchange
	versions    *versionGate
	retention   *logRetention

	// Components for elections, leadership transfers and leader-only work.
	duties           *leaderDuties
	steering         *leaderSteering
	stepDown         *stepDownMonitor
	elections        *electionManager
	transfer         *leaderTransfer
	fullDisk         *fullDiskHandler
	transferWatchdog *transferWatchdog

	// Components for bootstrapping and membership changes.
	members         *membership
	bootstrap       *bootstrapper
	handshake       *handshaker
	removalDetector *removalDetector
	duplicates      *duplicateDetector
	addressUpdater  *addressUpdater
}

// Open starts a member on its data folder, which it creates if needed. An existing member is
// running raft when Open returns. A new member may still be bootstrapping or joining in the
// background.
func Open(cfg Config) (*Node, error) {
	cfg.setDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.Member.Id, cfg.Member.CommandVersion = cfg.MemberID, cfg.CommandVersion
	log := cfg.Logger.With("member", cfg.MemberID)
	n := &Node{cfg: cfg, log: log, life: newLifecycle(log), proposer: newProposer(), stateCheck: statecheck.NewChecker(log)}
	n.storage = newStorage(&n.cfg, log, n.life)
	if err := n.open(); err != nil {
		n.life.cancel()
		return nil, errors.Join(err, n.closeWithWatchdog())
	}
	return n, nil
}

// Done returns a channel that is closed when the member has failed. Err returns the reason.
func (n *Node) Done() <-chan struct{} { return n.life.failed }

var (
	_ state.Proposer = (*Node)(nil)
	_ state.Barrier  = (*Node)(nil)
	_ state.Viewer   = (*Node)(nil)
	_ state.Feed     = (*Node)(nil)
)

// SetMinFreeDisk changes Config.MinFreeDisk while the member runs.
func (n *Node) SetMinFreeDisk(bytes uint64) { n.storage.disk.SetMinFreeBytes(bytes) }

// Err returns why the member has failed, or nil if it has not failed.
func (n *Node) Err() error { return n.life.err() }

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

// messageTimeout returns how long a member may take to store a message. That is at least as long as
// its disk may take. Otherwise raft would send the same entries again while they are being written.
func (t Timing) messageTimeout() time.Duration {
	return max(minMessageTimeout, t.DiskTimeout+disk.WriteTime(transport.MaxAppendBytes))
}

// Node is one member of the cluster. It starts and stops its components, proposes commands, and
// passes other calls on. Each component owns its state and its locks.
type Node struct {
	cfg       Config
	log       *slog.Logger
	closeOnce sync.Once
	closeErr  error

	// Components that most others use.
	life      *lifecycle
	storage   *storage
	fsm       *fsm.FSM
	self      *localMember
	overrides *addressOverrides
	group     *raftGroup
	peers     *peerClient
	monitor   *memberMonitor
	leader    *leaderState

	// Writes, reads, and checks of the state.
	proposer    *proposer
	stateCheck  *statecheck.Checker
	commitGuard *commitGuard
	readIndex   *readIndex
	catchUp     *catchUp
	hashes      *hashExchange
	versions    *versionGate
	retention   *logRetention

	// Leadership.
	duties        *leaderDuties
	steering      *steering
	elections     *elections
	transfer      *leaderTransfer
	diskWatch     *diskWatch
	transferGuard *transferGuard

	// Membership.
	members      *membership
	bootstrap    *bootstrap
	handshake    *handshake
	removedCheck *removedCheck
	duplicates   *duplicateCheck
	relocation   *relocation
}

// Open starts a member on its data folder, which it creates if needed. A member with data takes
// part in the cluster when Open returns. A new member may still wait for its cluster then.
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
		return nil, errors.Join(err, n.release())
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
func (n *Node) SetMinFreeDisk(bytes uint64) { n.storage.disk.SetFloor(bytes) }

// Err returns why the member has failed, or nil if it has not failed.
func (n *Node) Err() error { return n.life.err() }

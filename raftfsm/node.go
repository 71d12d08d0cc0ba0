package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/internal/statecheck"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/raftfsm/raftlog"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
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

// Node is one member of the cluster.
type Node struct {
	cfg   Config
	log   *slog.Logger
	raft  *raft.Raft
	fsm   *fsm.FSM
	store *logstore.Store
	// logCache is a cache in front of store. Raft reads and writes the log through both.
	logCache *logstore.Cache
	// lastWrite is the latest write of entries to the disk.
	lastWrite atomic.Pointer[logstore.Write]
	writes    writeTimer
	watch     *disk.Watchdog
	disk      *disk.Space
	// majoritySpace, reports, silences and judged are unknown while another member leads.
	majoritySpace majoritySpace
	reports       memberReports
	silences      silences
	judged        atomic.Pointer[contenders]
	// priority is Config.LeaderPriority. yielded is when this member last gave way, or nil.
	priority atomic.Uint32
	yielded  atomic.Pointer[time.Time]

	// committed has entries that are known to be committed. conflict is set after a metasrv leader
	// has contradicted them.
	committed committedFile
	conflict  atomic.Pointer[conflict]
	// process tells this process from a twin, which runs on a copy of the data folder.
	process uint64
	twin    atomic.Pointer[twin]
	opened  time.Time
	// strangers is the result of the latest check of the standing, or nil.
	strangers atomic.Pointer[[]Stranger]
	// reportedAddrs has Status.ReportedAddrs from the same check, or nil.
	reportedAddrs atomic.Pointer[[]string]

	mux   *peernet.Mux
	trans *transport.Transport
	peers *peernet.Client

	// ownRecord is Config.Member with the address that adoptAddress has adopted. It is nil before
	// that.
	ownRecord atomic.Pointer[storagepb.MemberRecord]

	proposer *proposer
	// abandon ends the wait for the entry that is in progress.
	abandon   chan struct{}
	transfers *transferGuard
	// A metasrv leader proves its term in rounds. It asks the voters over voterLinks.
	rounds     rounds
	voterLinks voterLinks
	// A follower gets the index of a barrier in asks. It asks the metasrv leader over leaderLink.
	asks       rounds
	leaderLink peernet.Link
	fresh      freshness

	// file records how the member has entered its cluster. fileMu guards it.
	fileMu sync.Mutex
	file   *memberFile
	// moved has the moved members of file, or nil.
	moved atomic.Pointer[movedMembers]
	// movedMu is held while moved changes.
	movedMu sync.Mutex
	// admitted means that other members may speak raft to this one.
	admitted atomic.Bool
	// settled is the identity of the member, or nil while it has none.
	settled atomic.Pointer[peernet.Identity]
	// waiting says what a member without data waits for.
	waiting atomic.Pointer[string]
	// knocks are the raft addresses of members that dialled this one before it was admitted. knock
	// signals each such attempt.
	knocksMu sync.Mutex
	knocks   []string
	knock    chan struct{}
	// stranger is the last request to join of a member that the cluster does not expect at its
	// address.
	stranger atomic.Pointer[peerpb.JoinRequest]
	// aloneSince is when this member began to found a cluster alone.
	aloneSince time.Time
	// claim is the last greeting of another cluster that dials this member as one of its own.
	claim atomic.Pointer[claim]
	// reloading is held while raft's configuration is reloaded.
	reloading sync.Mutex
	// changing holds a value while this member changes the members of the cluster.
	changing chan struct{}

	// leading is this member's term as the metasrv leader, or nil.
	leading atomic.Pointer[Leadership]
	// leadingMu guards leadingChanged, which is closed and replaced when such a term begins.
	leadingMu      sync.Mutex
	leadingChanged chan struct{}

	// down ends when raft has stopped or the member has failed. Raft never answers its open
	// requests after that.
	down    context.Context
	setDown context.CancelFunc
	// started is closed when raft runs. Other members may send requests before that.
	started chan struct{}
	// ctx ends when the node closes.
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	// asking tracks the goroutines that send requests to raft. futures counts the requests that
	// raft has not answered yet.
	asking  sync.WaitGroup
	futures futures

	caughtUp   atomic.Bool
	stateCheck *statecheck.Checker
	failOnce   sync.Once
	failure    error
	failed     chan struct{}
	raftLogger *raftlog.Logger
	closeOnce  sync.Once
	closeErr   error
}

// Open starts a member on its data folder, which it creates if needed. A member with data takes
// part in the cluster when Open returns. A new member may still wait for its cluster then.
func Open(cfg Config) (*Node, error) {
	cfg.setDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.Member.Id, cfg.Member.CommandVersion = cfg.MemberID, cfg.CommandVersion
	ctx, cancel := context.WithCancel(context.Background())
	n := &Node{
		cfg: cfg, log: cfg.Logger.With("member", cfg.MemberID),
		proposer: newProposer(), abandon: make(chan struct{}, 1), leadingChanged: make(chan struct{}),
		ctx: ctx, cancel: cancel, started: make(chan struct{}), failed: make(chan struct{}),
		knock: make(chan struct{}, 1), changing: make(chan struct{}, 1), process: randomID(), opened: time.Now(),
	}
	n.stateCheck = statecheck.NewChecker(n.log)
	n.priority.Store(*cfg.LeaderPriority)
	n.down, n.setDown = context.WithCancel(context.Background())
	n.watch = disk.NewWatchdog(cfg.Timing.DiskTimeout, n.fail)
	n.transfers = newTransferGuard(cfg.Timing.Election, n.proposeNothing, n.fail)
	n.disk = disk.NewSpace(cfg.MemberID, cfg.DataDir, cfg.MinFreeDisk, n.log)
	n.disk.Gone = n.fail
	if cfg.freeSpace != nil {
		n.disk.Free = cfg.freeSpace
	}
	if err := n.open(); err != nil {
		cancel()
		return nil, errors.Join(err, n.release())
	}
	return n, nil
}

func (n *Node) open() error {
	if err := os.MkdirAll(n.cfg.DataDir, 0o700); err != nil {
		return err
	}
	if err := checkWhole(n.cfg.DataDir); err != nil {
		return err
	}
	n.disk.Look(time.Now())
	n.wg.Go(func() { n.watch.Run(n.ctx) })
	n.wg.Go(func() { n.disk.Run(n.ctx) })
	if err := n.openStores(); err != nil {
		return err
	}
	if err := n.claimLog(); err != nil {
		return err
	}
	n.readCommitted()
	listener, err := n.cfg.Network.Listen(n.cfg.RaftAddr)
	if err != nil {
		return fmt.Errorf("listen for members on %s: %w", n.cfg.RaftAddr, err)
	}
	logger := raftlog.New(n.log)
	n.raftLogger = logger
	n.mux = peernet.NewMux(n.cfg.Network, listener, n.cfg.Member.RaftAddr, n.servePeer, peernet.Gate{Greet: n.greetMember, Admit: n.admit})
	n.trans = transport.New(n.mux, n.cfg.Timing.messageTimeout(), n.store, logger)
	n.trans.Locate = func(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
		return n.movedMembers().addressOf(id, addr)
	}
	n.trans.Own, n.trans.Defers = n.raftAddr, n.letsOthersStand
	n.trans.SetCheck(n.checkLeaderLog)
	n.trans.TimeoutNowLimit = n.cfg.Timing.Election / 2
	n.peers = peernet.NewClient(n.mux.DialPeer, n.cfg.Timing.PeerTimeout)
	n.wg.Go(n.leaveWhenFailed)
	n.leaderLink.Client = n.peers
	// The channel is buffered, because raft waits until the channel has taken a change of
	// leadership.
	notify := make(chan bool, 64)
	if err := n.startRaft(n.raftConfig(logger, notify)); err != nil {
		return err
	}
	close(n.started)
	n.trans.SetMembers(n.feeds, n.isNonvoter)
	n.fsm.Checkpoints.Start()
	n.asking.Go(func() { n.runLeadership(n.ctx, notify) })
	n.asking.Go(func() { n.proposer.run(n.ctx, n.commit) })
	n.wg.Go(func() { n.publishMember(n.ctx) })
	n.wg.Go(func() { n.noteCaughtUp(n.ctx) })
	n.wg.Go(func() { n.keepLog(n.ctx) })
	n.wg.Go(func() { n.compareHashes(n.ctx) })
	n.wg.Go(func() { n.refresh(n.ctx) })
	n.wg.Go(func() { n.succeed(n.ctx) })
	n.wg.Go(func() { n.watchStanding(n.ctx) })
	n.asking.Go(func() { n.settleMoved(n.ctx) })
	n.wg.Go(func() { n.resetElections(n.ctx) })
	n.asking.Go(func() { n.transfers.run(n.ctx) })
	n.asking.Go(func() { n.yieldWithoutSpace(n.ctx) })
	n.asking.Go(func() { n.stepDownWithoutSpace(n.ctx) })
	n.wg.Go(func() { n.watchMembers(n.ctx) })
	n.wg.Go(func() { n.recordCommitted(n.ctx) })
	n.wg.Go(func() { n.watchTwin(n.ctx) })
	return nil
}

func (n *Node) raftConfig(logger *raftlog.Logger, notify chan bool) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(n.cfg.MemberID)
	c.HeartbeatTimeout = n.cfg.Timing.Heartbeat
	c.ElectionTimeout = n.cfg.Timing.Election
	c.LeaderLeaseTimeout = n.cfg.Timing.LeaderLease
	c.MaxAppendEntries = transport.MaxAppend
	c.TrailingLogs = n.cfg.Log.Trailing
	c.SnapshotThreshold = n.cfg.Log.Threshold
	c.SnapshotInterval = n.cfg.Log.Interval
	c.NoSnapshotRestoreOnStart = true // the image is loaded already
	c.NoLegacyTelemetry = true
	c.NotifyCh = notify
	c.Logger = logger
	return c
}

// startRaft starts raft. Then a member without data founds or joins its cluster, and a member with
// data checks its address.
func (n *Node) startRaft(c *raft.Config) error {
	n.store.SetKept(func() (uint64, uint64) { return n.fsm.Checkpoints.Index(), n.fsm.Applied.Index() })
	n.fsm.Attach(fsm.RaftHooks{AwaitDurable: n.store.AwaitDurable, CheckSender: n.checkSnapshotSender, Installed: n.store.ExpectReset})
	snapshots := n.fsm.Snapshots()
	exists, err := raft.HasExistingState(n.store, n.store, snapshots)
	if err != nil {
		return fmt.Errorf("read %s: %w", n.cfg.DataDir, err)
	}
	half := false
	if exists {
		if half, err = n.resetHalfFounding(); err != nil {
			return err
		}
	}
	switch {
	case exists: // the options for a new member are ignored
	case n.cfg.InitialClusterState == "":
		return ErrClusterStateNeeded
	case n.cfg.InitialClusterState == ClusterNew:
		if err := n.cfg.validateFounders(); err != nil {
			return err
		}
	}
	n.admitted.Store(exists)
	if n.raft, err = n.newRaft(c, snapshots); err != nil {
		return fmt.Errorf("start raft on %s: %w", n.cfg.DataDir, err)
	}
	n.silences.watch(n.raft)
	n.trans.SetTerm(n.raft.CurrentTerm)
	n.store.SetLeads(func() bool { return n.raft.State() == raft.Leader })
	n.trans.SetVoted(n.noteVote)
	switch {
	case half:
		return n.enterBy(n.ctx, n.finishFounding, foundInterval)
	case exists:
		return n.checkAddress()
	}
	return n.enter(n.ctx)
}

// newRaft starts raft in a goroutine. If the log can't be read, the goroutine ends without a
// result. See logstore.RaftLog.
func (n *Node) newRaft(c *raft.Config, snapshots raft.SnapshotStore) (r *raft.Raft, err error) {
	log := logstore.ForRaft(n.store)
	n.logCache = logstore.NewCache(log, n.cfg.LogCacheBytes)
	started := make(chan struct{})
	go func() {
		defer close(started)
		r, err = raft.NewRaft(c, n.fsm, n.logCache, log, snapshots, n.trans)
	}()
	<-started
	if r == nil && err == nil {
		err = n.Err()
	}
	return r, err
}

// View returns the state of this member, however old it is.
func (n *Node) View() state.View { return n.fsm.Applied.Load().View }

// Glance calls use with the present state, between two entries. It is for frequent reads: after
// View the machine copies each page before it changes the page, and after Glance it doesn't.
// Entries wait for use, so use must end within microseconds. It must not keep any part of the
// state.
func (n *Node) Glance(use func(state.View)) { n.fsm.Applied.Peek(use) }

// WaitRevision waits until the state of this member has reached a revision, and returns the state.
func (n *Node) WaitRevision(ctx context.Context, revision uint64) (state.View, error) {
	a, err := n.fsm.Applied.Wait(ctx, func(p *machine.Position) bool { return p.Revision >= revision })
	if err != nil {
		return nil, err
	}
	return a.View, nil
}

// Read returns the changes of whole revisions, see state.Feed.
func (n *Node) Read(ctx context.Context, from uint64) ([]state.Revision, error) {
	return n.fsm.Feed.Read(ctx, from)
}

// Remembered returns the oldest revision in the feed, and the memory that the feed uses in bytes.
func (n *Node) Remembered() (oldest uint64, bytes int) { return n.fsm.Feed.Remembered() }

// fail records why the member can't go on. The process must end.
func (n *Node) fail(err error) {
	n.failOnce.Do(func() {
		n.failure = err
		n.log.Error("this member has failed and must stop", "error", err)
		close(n.failed)
	})
}

// Done returns a channel that is closed when the member has failed. Err returns the reason.
func (n *Node) Done() <-chan struct{} { return n.failed }

// Err returns why the member has failed, or nil if it has not failed.
func (n *Node) Err() error {
	select {
	case <-n.failed:
		return n.failure
	default:
		return nil
	}
}

var (
	_ state.Proposer = (*Node)(nil)
	_ state.Barrier  = (*Node)(nil)
	_ state.Viewer   = (*Node)(nil)
	_ state.Feed     = (*Node)(nil)
)

// commitIndex returns the last committed index that is on this member's disk. No client or member
// was told of a later one.
func (n *Node) commitIndex() uint64 { return n.store.Durable(n.raft.CommitIndex()) }

// configuration returns raft's latest configuration, with the addresses at which this member dials
// the others.
func (n *Node) configuration() raft.Configuration {
	return n.movedMembers().in(n.raft.GetConfiguration().Configuration())
}

// memberRecord returns the record that a member has published. Before that, the record has only the
// member's id and raft address.
func (n *Node) memberRecord(server raft.Server) *storagepb.MemberRecord {
	if record, ok := n.publishedMember(string(server.ID)); ok {
		return record
	}
	return &storagepb.MemberRecord{Id: string(server.ID), RaftAddr: string(server.Address)}
}

// Snapshot returns the present state of this member, for a backup.
func (n *Node) Snapshot() snapshot.Snapshot { return checkpoint.SnapshotOf(n.fsm.Applied.Load()) }

package raftfsm

import (
	"fmt"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/raftfsm/raftlog"
	"github.com/metasrv/metasrv/raftfsm/transport"
)

// open opens the files and the raft port, and starts raft and the background goroutines.
func (n *Node) open() error {
	opened := time.Now()
	if err := os.MkdirAll(n.cfg.DataDir, 0o700); err != nil {
		return err
	}
	if err := checkNoPendingRestore(n.cfg.DataDir); err != nil {
		return err
	}
	if err := installRestoredFiles(n.cfg.DataDir); err != nil {
		return err
	}
	n.storage.disk.Measure(time.Now())
	n.life.wg.Go(func() { n.storage.watchdog.Run(n.life.ctx) })
	n.life.wg.Go(func() { n.storage.disk.Run(n.life.ctx) })
	if err := n.storage.open(); err != nil {
		return err
	}
	if err := n.storage.checkLogOwner(); err != nil {
		return err
	}
	if err := n.storage.checkIdentity(); err != nil {
		return err
	}
	listener, err := n.cfg.Network.Listen(n.cfg.RaftAddr)
	if err != nil {
		return fmt.Errorf("listen for members on %s: %w", n.cfg.RaftAddr, err)
	}
	n.wireComponents(listener.Addr().String(), opened)
	n.commitGuard.loadCommittedFile()
	logger := raftlog.New(n.log)
	n.group.logger = logger
	n.group.mux = peernet.NewMux(n.cfg.Network, listener, n.cfg.Member.RaftAddr, n.servePeer, peernet.HandshakeHooks{Greet: n.handshake.handshakeFor, Admit: n.handshake.checkIncoming})
	n.group.trans = transport.New(n.group.mux, n.cfg.Timing.messageTimeout(), n.storage.store, logger)
	n.group.trans.Locate = func(id raft.ServerID, addr raft.ServerAddress) raft.ServerAddress {
		return n.overrides.current().addressOf(id, addr)
	}
	n.group.trans.Own, n.group.trans.Defers = n.self.raftAddr, n.steering.shouldDelayElection
	n.group.trans.SetRPCValidator(n.commitGuard.checkLeaderLog)
	n.group.trans.TimeoutNowLimit = n.cfg.Timing.Election / 2
	n.group.trans.RoundTrip = n.links.roundTripTo
	n.group.trans.FastestRoundTrip = n.links.fastestRoundTripTo
	n.life.wg.Go(n.disconnectOnFailure)
	// Buffer the channel, because raft blocks while it sends a leadership change.
	notify := make(chan bool, 64)
	if err := n.startRaft(n.raftConfig(logger, notify)); err != nil {
		return err
	}
	close(n.life.started)
	n.group.trans.SetMembers(n.group.replicatesTo, n.group.isNonvoter)
	n.fsm.Checkpoints.Start()
	n.startLoops(notify)
	return nil
}

// startLoops starts the background goroutines. notify delivers raft's leadership changes.
func (n *Node) startLoops(notify <-chan bool) {
	ctx, raftCallers, others := n.life.ctx, &n.life.raftCallers, &n.life.wg
	raftCallers.Go(func() { n.runLeadership(ctx, notify) })
	raftCallers.Go(func() { n.proposer.run(ctx, n.links.quorumRoundTrip, n.submitBatch) })
	others.Go(func() { n.group.announceCommits(ctx) })
	others.Go(func() { n.members.publishOwnRecord(ctx) })
	others.Go(func() { n.catchUp.run(ctx) })
	others.Go(func() { n.retention.run(ctx) })
	others.Go(func() { n.hashes.run(ctx) })
	others.Go(func() { n.readIndex.runPeriodicBarriers(ctx) })
	others.Go(func() { n.elections.campaignOnLeaderExit(ctx) })
	others.Go(func() { n.removalDetector.run(ctx) })
	raftCallers.Go(func() { n.addressUpdater.run(ctx) })
	others.Go(func() { n.elections.runTimeoutResetLoop(ctx) })
	raftCallers.Go(func() { n.transferWatchdog.run(ctx) })
	raftCallers.Go(func() { n.fullDisk.transferLeadershipWhenFull(ctx) })
	raftCallers.Go(func() { n.fullDisk.stepDownOnRejectedWrite(ctx) })
	others.Go(func() { n.monitor.run(ctx) })
	others.Go(func() { n.links.run(ctx) })
	others.Go(func() { n.stepDown.run(ctx) })
	others.Go(func() { n.commitGuard.run(ctx) })
	others.Go(func() { n.duplicates.run(ctx) })
}

func (n *Node) raftConfig(logger *raftlog.Logger, notify chan bool) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(n.cfg.MemberID)
	c.HeartbeatTimeout = n.cfg.Timing.Heartbeat
	c.ElectionTimeout = n.cfg.Timing.Election
	c.LeaderLeaseTimeout = n.cfg.Timing.LeaderLease
	c.MaxAppendEntries = transport.MaxAppendEntries
	c.TrailingLogs = n.cfg.Log.Trailing
	c.SnapshotThreshold = n.cfg.Log.Threshold
	c.SnapshotInterval = n.cfg.Log.Interval
	c.NoSnapshotRestoreOnStart = true // the checkpoint is loaded already
	c.NoLegacyTelemetry = true
	c.NotifyCh = notify
	c.Logger = logger
	return c
}

// startRaft starts raft. Then a member without data bootstraps or joins its cluster, and a member
// with data checks its address.
func (n *Node) startRaft(c *raft.Config) error {
	n.storage.store.SetStateIndexesFunc(func() (uint64, uint64) { return n.fsm.Checkpoints.Index(), n.fsm.Applied.Index() })
	n.fsm.SetRaftHooks(fsm.RaftHooks{
		AwaitDurable: n.storage.store.AwaitDurable, OnInstall: n.storage.store.ExpectReset,
		CheckSender: n.commitGuard.checkSnapshotSender, BeforeCompaction: n.commitGuard.recordApplied,
	})
	snapshots := n.fsm.Snapshots()
	exists, err := raft.HasExistingState(n.storage.store, n.storage.store, snapshots)
	if err != nil {
		return fmt.Errorf("read %s: %w", n.cfg.DataDir, err)
	}
	interrupted, err := n.bootstrap.checkBeforeRaftStart(exists)
	if err != nil {
		return err
	}
	if n.group.raft, err = n.newRaft(c, snapshots); err != nil {
		return fmt.Errorf("start raft on %s: %w", n.cfg.DataDir, err)
	}
	n.monitor.observeRaft()
	n.elections.observeRaft()
	n.elections.backoff.observeRaft()
	n.group.trans.SetTerm(n.group.raft.CurrentTerm)
	n.storage.store.SetIsLeaderFunc(func() bool { return n.group.raft.State() == raft.Leader })
	n.group.trans.SetVoteLatencyObserver(n.elections.observeVoteLatency)
	switch {
	case interrupted:
		return n.bootstrap.resume(n.life.ctx)
	case exists:
		return n.addressUpdater.checkAddress()
	}
	return n.bootstrap.start(n.life.ctx)
}

// newRaft calls raft.NewRaft in a separate goroutine, because logstore.RaftLog exits the calling
// goroutine if the log can't be read.
func (n *Node) newRaft(c *raft.Config, snapshots raft.SnapshotStore) (r *raft.Raft, err error) {
	log := logstore.ForRaft(n.storage.store)
	n.group.logCache = logstore.NewCache(log, n.cfg.LogCacheBytes)
	started := make(chan struct{})
	go func() {
		defer close(started)
		r, err = raft.NewRaft(c, n.fsm, snapshotFirstLog{n.group.logCache, n.prefersSnapshot}, log, snapshots, n.group.trans)
	}()
	<-started
	if r == nil && err == nil {
		err = n.Err()
	}
	return r, err
}

package raftfsm

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// A component normally references only components that are created before it, and never the Node.
// These callbacks are the two exceptions.
type (
	// proposeFunc is the signature of Node.Propose.
	proposeFunc func(context.Context, state.Proposal) (state.Result, error)
	// transferFunc is the signature of Node.TransferLeadership.
	transferFunc func(ctx context.Context, id string) (string, error)
)

// wireComponents creates the components, after the storage is open and before the raft port is
// served.
func (n *Node) wireComponents(listenAddr string, opened time.Time) {
	n.fsm = n.storage.fsm
	n.wireSharedComponents(listenAddr)
	n.wireStateComponents()
	n.wireLeadership(opened)
	n.wireMembership()
}

func (n *Node) wireSharedComponents(listenAddr string) {
	cfg, timing, applied := &n.cfg, n.cfg.Timing, &n.fsm.Applied
	n.self = &localMember{cfg: cfg, applied: applied, file: n.storage.file, listenAddr: listenAddr}
	n.overrides = &addressOverrides{file: n.storage.file}
	n.overrides.moved.Store(new(n.storage.file.Moved))
	n.group = &raftGroup{log: n.log, applied: applied, store: n.storage.store, overrides: n.overrides}
	n.peers = &peerClient{
		id: cfg.MemberID, initialCluster: cfg.InitialCluster, file: n.storage.file, life: n.life, self: n.self,
		client: peernet.NewClient(n.group.dialPeer, timing.PeerTimeout),
	}
	n.monitor = &memberMonitor{
		id: cfg.MemberID, timing: timing, log: n.log, disk: n.storage.disk, group: n.group, peers: n.peers,
	}
	n.links = &linkMonitor{
		id: cfg.MemberID, timing: timing, group: n.group, peers: n.peers, links: make(map[raft.ServerID]*peerLink),
	}
	n.leader = &leaderState{
		id: cfg.MemberID, timing: timing, applied: applied, life: n.life, group: n.group, monitor: n.monitor,
		changed: make(chan struct{}),
	}
}

func (n *Node) wireStateComponents() {
	cfg, timing, applied := &n.cfg, n.cfg.Timing, &n.fsm.Applied
	n.commitGuard = &commitGuard{
		id: cfg.MemberID, dataDir: cfg.DataDir, log: n.log, applied: applied, store: n.storage.store,
		file: n.storage.file, life: n.life, group: n.group, peers: n.peers,
	}
	n.readIndex = &readIndex{
		id: cfg.MemberID, timing: timing, applied: applied, life: n.life, self: n.self, group: n.group,
		peers: n.peers, links: n.links, leader: n.leader, commitGuard: n.commitGuard,
	}
	n.readIndex.leaderRounds = newReadIndexBatcher(n.readIndex.runLeaderRound, n.links.quorumRoundTrip)
	n.readIndex.followerRounds = newReadIndexBatcher(n.readIndex.runFollowerRound, n.readIndex.followerRoundTrip)
	n.catchUp = &catchUpTracker{
		id: cfg.MemberID, applied: applied, group: n.group, peers: n.peers, leader: n.leader,
	}
	n.hashes = &hashExchange{
		cfg: cfg, fsm: n.fsm, checker: n.stateCheck, life: n.life, self: n.self, group: n.group, peers: n.peers,
		commitGuard: n.commitGuard,
	}
	n.versions = &versionGate{commandVersion: cfg.CommandVersion, fsm: n.fsm, group: n.group}
	n.retention = &logRetention{limits: cfg.Log, fsm: n.fsm, group: n.group}
}

func (n *Node) wireLeadership(opened time.Time) {
	cfg, timing, applied := &n.cfg, n.cfg.Timing, &n.fsm.Applied
	n.duties = &leaderDuties{
		commandVersion: cfg.CommandVersion, sessionTTL: cfg.SessionTTL, log: n.log, applied: applied,
		propose: n.Propose, versions: n.versions,
	}
	n.steering = &leaderSteering{
		id: cfg.MemberID, timing: timing, extendReport: cfg.Report, log: n.log, writes: &n.storage.writes,
		transferLeadership: n.TransferLeadership, life: n.life, group: n.group, monitor: n.monitor,
		links: n.links, leader: n.leader, startedAt: opened,
	}
	n.steering.priority.Store(*cfg.LeaderPriority)
	n.transferWatchdog = newTransferWatchdog(timing.Election, n.leader.proposeEmptyEntry, n.life.fail)
	backoff := &electionBackoff{id: cfg.MemberID, timing: timing, log: n.log, group: n.group, links: n.links}
	n.elections = &electionManager{
		id: cfg.MemberID, timing: timing, network: cfg.Network, log: n.log, disk: n.storage.disk, self: n.self,
		group: n.group, links: n.links, steering: n.steering, backoff: backoff,
	}
	n.stepDown = &stepDownMonitor{
		id: cfg.MemberID, log: n.log, group: n.group, links: n.links, monitor: n.monitor, steering: n.steering,
		backoff: backoff,
	}
	n.transfer = &leaderTransfer{
		id: cfg.MemberID, timing: timing, log: n.log, applied: applied, writes: &n.storage.writes, life: n.life,
		group: n.group, peers: n.peers, monitor: n.monitor, links: n.links, leader: n.leader, steering: n.steering,
		backoff: backoff,
	}
	n.fullDisk = &fullDiskHandler{
		dataDir: cfg.DataDir, log: n.log, applied: applied, checkpoints: n.fsm.Checkpoints,
		store: n.storage.store, disk: n.storage.disk, transferWatchdog: n.transferWatchdog,
		transferLeadership: n.TransferLeadership, life: n.life, group: n.group, peers: n.peers, leader: n.leader,
		commitGuard: n.commitGuard, entryRejected: make(chan struct{}),
	}
}

func (n *Node) wireMembership() {
	cfg, applied := &n.cfg, &n.fsm.Applied
	n.members = &membership{
		id: cfg.MemberID, log: n.log, applied: applied, store: n.storage.store, disk: n.storage.disk,
		propose: n.Propose, life: n.life, self: n.self, overrides: n.overrides, group: n.group, peers: n.peers,
		monitor: n.monitor, leader: n.leader, versions: n.versions, transfer: n.transfer,
		auditor: cfg.Auto.Auditor, reservedStops: cfg.ReservedStops, changeLock: make(chan struct{}, 1),
		hasAutopilot: cfg.Autopilot.ExpectedMembers > 0,
	}
	n.bootstrap = &bootstrapper{
		cfg: cfg, log: n.log, applied: applied, store: n.storage.store, disk: n.storage.disk,
		file: n.storage.file, life: n.life, self: n.self, group: n.group, peers: n.peers,
		wake: make(chan struct{}, 1),
	}
	n.handshake = &handshaker{
		id: cfg.MemberID, dataDir: cfg.DataDir, log: n.log, life: n.life, self: n.self, group: n.group,
		bootstrap: n.bootstrap,
	}
	n.removalDetector = &removalDetector{
		id: cfg.MemberID, applied: applied, file: n.storage.file, life: n.life, self: n.self, peers: n.peers,
		leader: n.leader, members: n.members, bootstrap: n.bootstrap,
	}
	n.duplicates = &duplicateDetector{
		id: cfg.MemberID, dataDir: cfg.DataDir, log: n.log, file: n.storage.file, life: n.life, self: n.self,
		peers: n.peers, processID: randomID(),
	}
	n.addressUpdater = &addressUpdater{
		id: cfg.MemberID, dataDir: cfg.DataDir, log: n.log, applied: applied, life: n.life, storage: n.storage,
		self: n.self, overrides: n.overrides, group: n.group, peers: n.peers, leader: n.leader,
		catchUp: n.catchUp, members: n.members, bootstrap: n.bootstrap, duplicates: n.duplicates,
	}
}

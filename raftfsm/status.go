package raftfsm

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Status describes this member.
type Status struct {
	Term         uint64
	AppliedIndex uint64
	FlushedIndex uint64
	Revision     uint64
	ImageBytes   int64
	// State is the state of raft: Leader, Follower, Candidate, Shutdown.
	State     string
	ClusterID uint64
	// ClusterVersion is the command version that all members support. CommandVersion is the highest
	// version that this member supports.
	ClusterVersion, CommandVersion uint32
	// ComparedIndex is the latest log index at which this member's state hash matched another
	// member's, or 0.
	ComparedIndex uint64
	// Split describes how the members' states differ if no state has a majority. Writes are refused
	// while it is not empty.
	Split string
	// CaughtUp means that this member has caught up with the metasrv leader once since its start.
	CaughtUp bool
	// Incarnation is a random id that changes with each restore or recovery of the cluster. It is 0
	// before the first one.
	Incarnation uint64
	// Generation is the number of times that the cluster was restored or recovered.
	Generation uint64
	// RestoredAtMs is the time of the last restore or recovery in Unix milliseconds, or 0. See
	// state.RestoredAt.
	RestoredAtMs uint64
	// Rehearsal is true if the cluster was restored as a copy beside the original.
	Rehearsal bool
	// Quarantined is true after a restore or recovery, until an operator confirms the state.
	Quarantined bool
	// Waiting describes what a new member is waiting for to bootstrap or join. Otherwise it is
	// empty.
	Waiting string
	// JoinCommand is the command that an operator must run to end that wait, or empty.
	JoinCommand string
	// InitialMemberSilent is true if the member waits for an initial member that doesn't respond.
	InitialMemberSilent bool
	// ClaimedBy is a message for the operator if a different cluster also lists this member in its
	// raft configuration. Otherwise it is empty.
	ClaimedBy string
	// Conflict is not nil if the metasrv leader lacks committed entries. See Node.Conflict.
	Conflict error
	// Process is a random id of this process. Twin is the raft address of a duplicate process that
	// runs on a copy of this member's data folder, or empty.
	Process uint64
	Twin    string
	// LeaderPriority is the current value of Config.LeaderPriority.
	LeaderPriority uint32
	// MissingVoters is how many voters must be added to reach the cluster's size before the last
	// restore or recovery.
	MissingVoters int
	// ConfigurationIndex is the log index of the last applied membership change.
	ConfigurationIndex uint64
	// DiskFreeBytes is the free space on the data folder's disk. DiskFull is the error that writes
	// return while this member or the quorum lacks disk space, or nil.
	DiskFreeBytes uint64
	DiskFull      error
	// shortage is set if DiskFull is about the quorum.
	shortage *diskShortage
	// DiskOut is true if the disk is too full for any write, so that a follower falls behind.
	DiskOut bool
	// FeedBytes is the size of the changes that are buffered for watches. LogCacheBytes and
	// LogCacheEntries are the size and number of the cached log entries.
	FeedBytes, LogCacheBytes, LogCacheEntries int
	// LastContact is the time of the last message from the metasrv leader. It is zero on the
	// metasrv leader itself.
	LastContact time.Time
	// ElectionTimeout is Timing.Election, or longer if the members are far apart, and while
	// elections keep failing.
	ElectionTimeout time.Duration
}

// StalledVoters returns the ids of the voters that this member's log entries don't reach, if that
// keeps it from committing. It returns nil on a follower.
func (n *Node) StalledVoters() []string { return n.stepDown.stalledVoters() }

// FullVoters returns the ids of the voters with full disks if DiskFull is about the quorum. It
// returns nil if DiskFull is nil, or is about the disk of this member.
func (s Status) FullVoters() []string { return slices.Clone(derefOrZero(s.shortage).full) }

// Status returns the current status of this member.
func (n *Node) Status() Status {
	pos := n.fsm.Applied.Position()
	s := Status{
		Term:           n.group.raft.CurrentTerm(),
		AppliedIndex:   pos.Index,
		FlushedIndex:   n.fsm.Checkpoints.Index(),
		Revision:       pos.Revision,
		ImageBytes:     n.fsm.Checkpoints.Size(),
		State:          n.group.raft.State().String(),
		ClusterID:      n.ClusterID(),
		ClusterVersion: pos.Version, CommandVersion: n.cfg.CommandVersion,
		ComparedIndex: n.stateCheck.LastMatchedIndex(), Split: n.StateDivergence(),
		CaughtUp: n.catchUp.hasCaughtUp(),

		DiskFreeBytes: n.storage.disk.FreeBytes(),
		DiskFull:      n.storage.disk.CheckLevel(disk.LevelLow),
		DiskOut:       n.storage.disk.IsExhausted(),
	}
	if s.DiskFull == nil {
		s.shortage = n.monitor.shortage.Load()
		s.DiskFull = s.shortage.check(disk.LevelLow)
	}
	s.ElectionTimeout = n.group.raft.ReloadableConfig().ElectionTimeout
	_, s.FeedBytes = n.fsm.Feed.Remembered()
	s.LogCacheEntries, s.LogCacheBytes = n.group.logCache.Size()
	cluster := machine.Cluster(&n.fsm.Applied)
	s.Incarnation, s.Generation, s.Quarantined = cluster.GetIncarnation(), cluster.GetGeneration(), cluster.GetQuarantine() != nil
	s.RestoredAtMs = state.RestoredAt(&n.fsm.Applied)
	s.Rehearsal = machine.IsRehearsal(&n.fsm.Applied)
	s.ClaimedBy, s.Conflict = n.handshake.foreignClusterWarning(), n.Conflict()
	s.Process, s.Twin, s.LeaderPriority = n.duplicates.processID, n.duplicates.duplicateAddr(), n.steering.leaderPriority()
	s.MissingVoters = missingVoterCount(machine.MemberPlan(&n.fsm.Applied), n.group.configuration())
	s.ConfigurationIndex = n.ConfigurationIndex()
	wait := n.bootstrap.currentWaitReason()
	s.Waiting, s.JoinCommand, s.InitialMemberSilent = wait.String(), wait.command, wait.memberSilent
	if s.State != raft.Leader.String() {
		s.LastContact = n.group.raft.LastContact()
	}
	return s
}

// PeerStatus describes the addresses of the other members and any problems in connecting to them.
type PeerStatus struct {
	// Strangers are unexpected processes that respond at other members' addresses. The slice must
	// not be modified.
	Strangers []UnexpectedPeer
	// Peers are the other members, with their addresses from the raft configuration, which may be
	// newer than their published records. The ids are empty until this member has joined a cluster.
	Peers []Server
	// ReportedAddrs are the raft addresses of all members, as reported by peers with a higher
	// applied index than this member. The slice must not be modified.
	ReportedAddrs []string
	// TLSFailures are the members that this member can't talk to because of TLS.
	TLSFailures []TLSFailure
	// SilentSince maps the id of each member that doesn't respond, or that has lost its data, to
	// the time of the first failed check. It needs no metasrv leader. The map is nil until the
	// first check, and must not be modified.
	SilentSince map[string]time.Time
}

// PeerStatus returns the current status of the connections to the other members.
func (n *Node) PeerStatus() (s PeerStatus) {
	s.Strangers, s.ReportedAddrs = n.removalDetector.lastPeerResults()
	s.SilentSince = derefOrZero(n.removalDetector.silentSince.Load())
	s.Peers = n.bootstrap.knownPeers()
	s.TLSFailures = n.peers.tlsFailures(s.Peers)
	return s
}

// derefOrZero returns *p, or the zero value if p is nil.
func derefOrZero[T any](p *T) (value T) {
	if p != nil {
		value = *p
	}
	return value
}

// Conflict returns an error if the metasrv leader lacks entries that this member knows to be
// committed. During a conflict, the member rejects that leader and serves no linearizable reads.
func (n *Node) Conflict() error { return n.commitGuard.conflictError() }

// Hashes returns the hashes of the current state and of some earlier states.
func (n *Node) Hashes() Hashes { return n.hashes.localHashes() }

// StateDivergence describes how the members' states differ if no state has a majority. Otherwise it
// returns "".
func (n *Node) StateDivergence() string { return n.stateCheck.Divergence() }

// Shortage returns ErrDiskFull if fewer than a quorum of voters have disk space left, which can
// also prevent elections. It always returns nil on a follower that has a leader.
func (n *Node) Shortage() error { return n.monitor.checkQuorumDiskSpace(disk.LevelExhausted) }

package raftfsm

import (
	"cmp"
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
	// ClusterVersion is the command version that every member knows. CommandVersion is the highest
	// version that this member knows.
	ClusterVersion, CommandVersion uint32
	// ComparedIndex is the latest index at which this member had the same state as another one, or
	// 0.
	ComparedIndex uint64
	// Split says how the members' states differ if no majority agrees on one. Writes are refused
	// then.
	Split string
	// CaughtUp means that this member has caught up with the metasrv leader once since its start.
	CaughtUp bool
	// Incarnation is the incarnation of the cluster, 0 for the first one.
	Incarnation uint64
	// Generation counts the incarnations of the cluster before this one.
	Generation uint64
	// RestoredAtMs is the result of state.RestoredAt.
	RestoredAtMs uint64
	// Quarantined means that the state was restored or recovered, and that nobody has confirmed it
	// yet.
	Quarantined bool
	// Waiting says what a member without data waits for. Otherwise it is empty.
	Waiting string
	// ClaimedBy says which other cluster dials this member as one of its own, and what to do. It is
	// empty if there is none.
	ClaimedBy string
	// Conflict is the result of Node.Conflict.
	Conflict error
	// Process is a random number of this process. Twin is the raft address of another process of
	// this member, which runs on a copy of its data folder, or empty.
	Process uint64
	Twin    string
	// LeaderPriority is Config.LeaderPriority.
	LeaderPriority uint32
	// MissingVoters is how many voters the cluster lacks since it was restored or recovered.
	MissingVoters int
	// ConfigurationIndex changes with every change of the members.
	ConfigurationIndex uint64
	// DiskFreeBytes is the free space on the disk of the data folder. DiskFull says why writes are
	// refused if this member, or a majority of the members, has too little free space. Otherwise it
	// is nil.
	DiskFreeBytes uint64
	DiskFull      error
	// DiskOut means that nothing can be written. A follower then falls behind.
	DiskOut bool
	// FeedBytes is the size of the changes that are remembered for watches. LogCacheEntries is the
	// number of log entries in the cache, and LogCacheBytes is their size.
	FeedBytes, LogCacheBytes, LogCacheEntries int
	// LastContact is the time of the last message from the metasrv leader. It is zero on the
	// metasrv leader itself.
	LastContact time.Time
}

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
		ComparedIndex: n.stateCheck.ComparedIndex(), Split: n.Split(),
		CaughtUp: n.catchUp.isDone(),

		DiskFreeBytes: n.storage.disk.FreeBytes(),
		DiskFull:      cmp.Or(n.storage.disk.Full(disk.Low), n.monitor.majorityFull(disk.Low)),
		DiskOut:       n.storage.disk.Out(),
	}
	_, s.FeedBytes = n.fsm.Feed.Remembered()
	s.LogCacheEntries, s.LogCacheBytes = n.group.logCache.Size()
	cluster := machine.Cluster(&n.fsm.Applied)
	s.Incarnation, s.Generation, s.Quarantined = cluster.GetIncarnation(), cluster.GetGeneration(), cluster.GetQuarantine() != nil
	s.RestoredAtMs = state.RestoredAt(&n.fsm.Applied)
	s.ClaimedBy, s.Conflict = n.handshake.claimedBy(), n.Conflict()
	s.Process, s.Twin, s.LeaderPriority = n.duplicates.processID, n.duplicates.duplicateAddr(), n.steering.leaderPriority()
	s.MissingVoters = missingVoters(machine.Plan(&n.fsm.Applied), n.group.configuration())
	s.ConfigurationIndex = n.ConfigurationIndex()
	s.Waiting = n.bootstrap.waitingFor()
	if s.State != raft.Leader.String() {
		s.LastContact = n.group.raft.LastContact()
	}
	return s
}

// PeerStatus says where a member finds the other members, and which of them it can't talk to.
type PeerStatus struct {
	// Strangers are the processes that this member reaches instead of other members. They must not
	// be modified.
	Strangers []Stranger
	// Peers are the other members, at their addresses in the raft configuration. A published record
	// may have an older address. A member without a cluster knows only addresses, and no ids.
	Peers []Server
	// ReportedAddrs are the raft addresses of all members, according to the members that have a
	// newer state. They must not be modified.
	ReportedAddrs []string
	// TLSFailures are the members that this member can't talk to because of TLS.
	TLSFailures []TLSFailure
}

// PeerStatus returns the current status of the connections to the other members.
func (n *Node) PeerStatus() (s PeerStatus) {
	s.Strangers, s.ReportedAddrs = n.removedCheck.findings()
	s.Peers = n.bootstrap.knownPeers()
	s.TLSFailures = n.peers.tlsFailures(s.Peers)
	return s
}

// valueOf returns *p, or the zero value if p is nil.
func valueOf[T any](p *T) (value T) {
	if p != nil {
		value = *p
	}
	return value
}

// Conflict returns an error if the metasrv leader lacks entries that this member knows to be
// committed. The member follows no leader and serves no linearizable reads then.
func (n *Node) Conflict() error { return n.commitGuard.conflictError() }

// Hashes returns the hashes of the current state and of some earlier states.
func (n *Node) Hashes() Hashes { return n.hashes.local() }

// Split says how the members' states differ if no majority agrees on one. Otherwise it returns "".
func (n *Node) Split() string { return n.stateCheck.Split() }

// Shortage returns ErrDiskFull if no majority has space left. Only the metasrv leader finds that
// out, and members that know no metasrv leader. The shortage may be the reason why there is no
// leader.
func (n *Node) Shortage() error { return n.monitor.majorityFull(disk.Out) }

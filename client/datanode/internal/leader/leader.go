package leader

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A follower may take slowdownFactor times as long for a write as the leader, up to maxGracePeriod.
const (
	slowdownFactor = 3
	maxGracePeriod = 10 * time.Second
)

// Now is the moment of an event. Read it after the event's message has arrived.
type Now struct {
	Time  time.Time
	Lease Lease
}

// Output is what the caller must do after an event.
type Output struct {
	// Added and Removed have the followers whose senders must start and stop. The senders of Send
	// must call BeginBatch or BeginSend again.
	Added, Removed, Send []*Follower
	// Aborted has the followers whose batches in flight should be canceled. Each batch still needs
	// its ReceiveBatch.
	Aborted []*Follower
	// Lagging has the followers whose nodes are worth a ping. Each needs a Transfer if its request
	// has advanced.
	Lagging []*Follower
	// Changed is true if waiting requests must be polled again.
	Changed bool
	// Verified is true if the log has become verified. It belongs into the next Origin.
	Verified bool
	// Change must be sent to metasrv until it has a result. Its fork belongs into the next Origin.
	Change *metasrvpb.InSyncChange
	// NewerEpoch is not 0 if a follower knows a later leader. The leadership must end.
	NewerEpoch uint64
	// Resign is not nil if the replica must never lead in this epoch again. It has the reason.
	Resign error
}

// Start describes a replica that begins to lead.
type Start struct {
	Region  metasrv.RegionID
	Replica metasrv.ReplicaID
	// Config has the epoch. Configure must follow, before the first lease.
	Config        *metasrvpb.RegionConfig
	Epoch         uint64
	LogEnd        Position
	SchemaVersion uint64
	Origin        Origin
}

// Leader is the state of a replica while it leads its region in one epoch.
type Leader struct {
	region  metasrv.RegionID
	replica uint64
	epoch   uint64
	origin  Origin
	// inherited is the end of the log when the leadership began. An earlier leader may have
	// acknowledged all of it.
	inherited Position
	// verified is true once the leader may store writes.
	verified bool

	config        *metasrvpb.RegionConfig
	schemaVersion uint64
	followers     []*Follower
	// last is the end of the local log. All required followers have it up to committed.
	last, committed uint64
	// offered is the last entry that followers may have staged.
	offered uint64
	// gracePeriod is the extra time that followers get, because a write was slow here too. It lasts
	// at least until that write, the entry slowWrite, is committed.
	gracePeriod time.Duration
	slowWrite   uint64
	// pendingChange is the change of the in-sync set whose outcome is unknown, or nil.
	// leasedAtRequest is false if it was requested before the first lease.
	pendingChange   *metasrvpb.InSyncChange
	leasedAtRequest bool
	requestedAt     time.Time

	out Output
}

// New returns a Leader without followers.
func New(s Start) *Leader {
	l := &Leader{
		region: s.Region, replica: uint64(s.Replica), epoch: s.Epoch, origin: s.Origin,
		inherited: s.LogEnd, last: s.LogEnd.Seq, schemaVersion: s.SchemaVersion,
	}
	if s.Origin.startsVerified(s.Config) {
		l.markVerified()
	}
	return l
}

// TakeOutput returns the output of the events since the previous call. Its slice Send is valid
// until the next event.
func (l *Leader) TakeOutput() Output {
	out := l.out
	l.out = Output{Send: out.Send[:0]}
	return out
}

// Configure adds and removes followers, and updates the in-sync set, unless c is outdated.
func (l *Leader) Configure(c *metasrvpb.RegionConfig, now Now) {
	if c.GetConfVersion() < l.config.GetConfVersion() {
		return
	}
	// A repeated configuration must not end a join, or a busy region might never complete one.
	newer := c.GetConfVersion() > l.config.GetConfVersion()
	l.config = c
	if newer {
		l.pendingChange = nil // metasrv has applied the change, or never will
	}
	for _, f := range l.followers {
		if ReplicaIn(c, f.ID()) == nil {
			l.out.Removed = append(l.out.Removed, f)
		}
	}
	var followers []*Follower
	for _, r := range c.GetReplicas() {
		if r.GetReplicaId() == l.replica {
			continue
		}
		f := l.Follower(r.GetReplicaId())
		if f == nil {
			f = &Follower{l: l, backlog: l.last}
			l.out.Added = append(l.out.Added, f)
		}
		f.configure(r, newer)
		followers = append(followers, f)
	}
	l.followers = followers
	l.notify(now)
}

// Follower returns the follower with the given replica id, or nil.
func (l *Leader) Follower(id uint64) *Follower {
	if i := slices.IndexFunc(l.followers, func(f *Follower) bool { return f.ID() == id }); i >= 0 {
		return l.followers[i]
	}
	return nil
}

// SetSchema has a stored schema sent to the followers.
func (l *Leader) SetSchema(version uint64) {
	l.schemaVersion = version
	for _, f := range l.followers {
		f.pipeline.open = false // only an exclusive request carries a schema
	}
	l.out.Send = append(l.out.Send, l.followers...)
}

// notify updates what depends on the followers, and has the waiting requests polled.
func (l *Leader) notify(now Now) {
	l.refresh(now.Lease)
	l.out.Changed = true
}

// refresh updates what depends on the lease: the trusted processes, the commit index, and the
// verification of the log.
func (l *Leader) refresh(lease Lease) {
	stored := l.last
	for _, f := range l.followers {
		if lease.Valid {
			f.trustedIncarnation = f.incarnation
		}
		if f.required() {
			stored = min(stored, f.match.Seq)
		}
	}
	if lease.Granted { // before that, the stored in-sync set may be too small
		l.committed = max(l.committed, stored)
		l.verifyByComparison()
	}
}

// Committed returns the entry up to which all required followers have the log.
func (l *Leader) Committed() uint64 { return l.committed }

// LastAcknowledged returns the last entry that this or an earlier leader may have acknowledged.
func (l *Leader) LastAcknowledged() Position {
	if l.committed > l.inherited.Seq {
		return Position{l.epoch, l.committed}
	}
	return l.inherited
}

// Requires reports whether writes wait for the given replica.
func (l *Leader) Requires(replica metasrv.ReplicaID) bool {
	f := l.Follower(uint64(replica))
	return f != nil && f.required()
}

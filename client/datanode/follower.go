package datanode

import (
	"context"
	"errors"
	"fmt"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// minBackoff and maxBackoff bound the pause after a failed CatchUp.
const (
	minBackoff = 50 * time.Millisecond
	maxBackoff = time.Second
)

var (
	errConfigNotStored = errors.New("the region leader can't record the new replica, because its disk takes no writes")
	errOriginalAddrs   = errors.New("in a rehearsal, the stored addresses of followers may belong to the original cluster")
)

// Follower is another replica of a region that this node leads. The pointer stays the same until
// the leadership ends or the replica is removed.
type Follower struct {
	l      *leadership
	id     uint64
	ctx    context.Context
	cancel context.CancelFunc
	wake   chan struct{}
	// backlog is the end of the leader's log when the follower was added.
	backlog uint64

	// l.mu guards the fields below.
	config *metasrvpb.ReplicaConfig
	// joining is true while the leader asks metasrv to add the replica to the in-sync set, or is
	// about to.
	joining bool
	// keepsUp is true if the last CatchUp reached target, the end of the log when it began.
	keepsUp bool
	target  uint64
	// match is the last Ack. matchKnown is false after a failure. compared is true from the first
	// Ack on, which would have shown that the leader runs on an old copy of its disk.
	match                Position
	matchKnown, compared bool
	// schemaVersion is from the last Ack.
	schemaVersion uint64
	// incarnation is the process that has sent the last Ack, at ackedAt. trustedIncarnation is its
	// value at the last moment at which the leader had a lease.
	incarnation, trustedIncarnation uint64
	ackedAt                         time.Time
	// A probe is a CatchUp that is wanted although nothing is missing. These fields count them.
	probesWanted, probesSent, probesAnswered uint64
	// joinProbe is the probe to which it must have responded before it joins the in-sync set.
	joinProbe uint64
	// err is the error of the last CatchUp. nodeSilent is true if the follower's node has long sent
	// no Ack for any region.
	err        error
	nodeSilent bool
	// excluded is true while metasrv advises against waiting for the follower.
	excluded bool
	// disconnected is true from an ErrDisconnected until the next Ack.
	disconnected bool
	// stalledFor is how long the follower has lagged without progress. stableFor is the time since
	// its last failure, and silentFor since its last Ack.
	stalledFor, stableFor, silentFor time.Duration
}

// Progress is what a region leader knows about a Follower.
type Progress struct {
	// Route must go with each request to the follower, which passes it to Follow. It has the
	// leader's schema, so call Progress after reading the entries to send.
	Route *Route
	// Peer has the follower's node and address.
	Peer *metasrvpb.Peer
	// Match is the last entry that the follower has acknowledged. It is only a guess unless Known
	// is true, and even then the follower may have restarted with a shorter log.
	Match Position
	Known bool
	// Committed is the entry up to which all in-sync replicas have the log.
	Committed uint64
	// Required is true if writes wait for the follower. InSync is true if it can also be elected.
	Required, InSync bool
	// Backlog is the last entry that counts as the initial copy of a learner, or 0. Send the data
	// up to this entry under the node's CopyLimiter.
	Backlog uint64
}

// Progress returns the current state of f.
func (f *Follower) Progress() Progress {
	l := f.l
	cluster := l.region.m.cfg.Self.Cluster()
	stamp := l.region.m.IncarnationStamp()
	l.mu.Lock()
	defer l.mu.Unlock()
	p := Progress{Peer: f.config.GetPeer(), Match: f.match, Known: f.matchKnown, Committed: l.committed, Required: f.required(), InSync: f.config.GetInSync()}
	p.Route = &Route{ClusterId: cluster, NodeId: p.Peer.GetId(), RegionId: uint64(l.region.id), ReplicaId: f.id, LeaderEpoch: l.epoch, Stamp: stamp}
	f.addSchema(p.Route)
	l.addForks(p.Route)
	p.Route.LogSequence, p.Route.Awaited = new(f.l.last), p.Required && p.Known
	if f.config.GetLearner() && !f.required() {
		p.Backlog = f.backlog
	}
	return p
}

// startFollower starts to send the log to a replica. l.mu is held.
func startFollower(l *leadership, id uint64) *Follower {
	f := &Follower{l: l, id: id, backlog: l.last, wake: make(chan struct{}, 1)}
	f.ctx, f.cancel = context.WithCancel(l.ctx)
	l.region.m.spawn(f.run)
	return f
}

// configure applies the follower's part of a configuration. With endJoin, writes wait for the
// follower only if config has it in sync. l.mu is held.
func (f *Follower) configure(config *metasrvpb.ReplicaConfig, endJoin bool) {
	was := f.required()
	f.config, f.joining = config, f.joining && !endJoin
	if was && !f.required() { // it must show again that it keeps up
		f.matchKnown, f.stableFor = false, 0
	}
	f.signal()
}

// required reports whether the follower must store a write before it is acknowledged. l.mu is held.
func (f *Follower) required() bool { return f.config.GetInSync() || f.joining }

// caughtUp reports whether the follower has all writes that may be acknowledged. l.mu is held.
func (f *Follower) caughtUp() bool {
	return f.matchKnown && f.hasSchema() && f.match.Seq >= max(f.l.committed, f.l.inherited.Seq)
}

// idle reports whether the follower has the whole log and the schema. l.mu is held.
func (f *Follower) idle() bool { return f.matchKnown && f.hasSchema() && f.match.Seq >= f.l.last }

func (f *Follower) signal() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// probe asks for a CatchUp that begins after the call, and returns its number. l.mu is held.
func (f *Follower) probe() uint64 {
	f.probesWanted++
	f.signal()
	return f.probesWanted
}

// run sends the log until the leadership ends or the replica is removed.
func (f *Follower) run() {
	for pause := minBackoff; f.ctx.Err() == nil; {
		f.l.mu.Lock()
		due := !f.idle() || f.probesSent < f.probesWanted
		f.probesSent, f.target = f.probesWanted, f.l.last
		f.l.mu.Unlock()
		var retry <-chan time.Time
		wake := f.wake
		if due {
			ack, err := f.catchUp()
			if f.record(ack, err) {
				pause = minBackoff
				continue
			}
			if retry, pause = time.After(pause), min(2*pause, maxBackoff); !errors.Is(err, errConfigNotStored) {
				wake = nil
			}
		}
		select {
		case <-wake:
		case <-retry:
		case <-f.ctx.Done():
		}
	}
}

func (f *Follower) catchUp() (*Ack, error) {
	l, g := f.l, f.l.region
	// After a restore, metasrv finds replicas in the stored configurations. It would overlook an
	// unlisted follower, even if that follower has become the leader.
	if replicaIn(g.m.state(g.id).Config, f.id) == nil {
		return nil, errConfigNotStored
	}
	resumed := l.epoch == g.startConfig.GetLeaderEpoch()
	if resumed && g.m.IncarnationStamp().GetRehearsal() && !g.m.cfg.Leases.Lease(g.id, l.epoch).Granted {
		return nil, errOriginalAddrs
	}
	if p := f.Progress(); !p.Known && !p.Required {
		defer g.m.awaitContactSlot(f.ctx, p.Peer.GetId())()
	}
	l.mu.Lock()
	schemaVersion := l.table.GetSchema().GetVersion()
	l.mu.Unlock()
	ack, err := g.m.cfg.Store.CatchUp(f.ctx, f)
	switch e, invalid := AsInvalidRoute(err); {
	case invalid && e.LeaderEpoch > l.epoch:
		state := g.m.state(g.id)
		state.Epoch = e.LeaderEpoch
		l.cancel(state.invalidRoute("a follower knows a newer region leader"))
		g.stopLeading(l.epoch + 1)
	case err != nil:
	case ack == nil:
		err = errors.New("CatchUp has returned no Ack")
	case ack.GetSchemaVersion() < schemaVersion:
		err = fmt.Errorf("it has not stored schema version %d", schemaVersion)
	case ack.GetLogSequence() > l.inherited.Seq && ack.GetLogEpoch() != l.epoch:
		err = fmt.Errorf("it has kept entry %d of epoch %d, which the region leader lacks", ack.GetLogSequence(), ack.GetLogEpoch())
	case ack.GetLogSequence() > g.m.state(g.id).LogEnd.Seq:
		err = f.checkNotRolledBack(ack.GetLogSequence())
	}
	return ack, err
}

// checkNotRolledBack resigns if the follower has more entries of this epoch than the leader. A
// leader stores each entry before it sends it, so its data folder must be an old copy.
func (f *Follower) checkNotRolledBack(end uint64) error {
	return f.l.region.m.withStorage(f.ctx, f.l.region.id, func(g *region, own ReplicaState) error {
		if end <= own.LogEnd.Seq || f.ctx.Err() != nil {
			return f.ctx.Err()
		}
		err := fmt.Errorf("region %s: the data folder is an older copy: it has the region leader's writes up to %d, replica %d has them up to %d",
			g.id, own.LogEnd.Seq, f.id, end)
		g.m.cfg.Logger.Error("the data folder was set back; another replica is to lead the region", "region_id", g.id, "replica_id", own.ID, "error", err)
		g.resign(f.l.epoch, err)
		return err
	})
}

// record records the outcome of a CatchUp, and reports whether the next one may follow at once.
func (f *Follower) record(ack *Ack, err error) bool {
	l := f.l
	l.mu.Lock()
	defer l.mu.Unlock()
	f.disconnected = err != nil && (f.disconnected || errors.Is(err, ErrDisconnected))
	if f.err = err; err != nil {
		// A failed probe leaves an in-sync follower electable, because it has missed nothing.
		f.matchKnown, f.stableFor = f.idle() && f.config.GetInSync(), 0
		l.notify()
		return false
	}
	match := Position{ack.GetLogEpoch(), ack.GetLogSequence()}
	news := !f.matchKnown || match != f.match || f.probesAnswered < f.probesSent || ack.GetSchemaVersion() > f.schemaVersion
	f.schemaVersion = ack.GetSchemaVersion()
	if match.Seq > f.match.Seq || match.Seq >= l.last {
		f.stalledFor = 0
	}
	f.match, f.matchKnown, f.compared, f.silentFor = match, true, true, 0
	f.incarnation, f.ackedAt, f.probesAnswered, f.nodeSilent = ack.GetIncarnation(), time.Now(), f.probesSent, false
	f.keepsUp = match.Seq >= f.target
	l.notify()
	return news
}

package datanode

import (
	"context"
	"errors"
	"time"

	"github.com/metasrv/metasrv/client/datanode/internal/leader"
	"github.com/metasrv/metasrv/client/internal/transfer"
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
	l *leadership
	// core is guarded by l.mu.
	core   *leader.Follower
	id     uint64
	ctx    context.Context
	cancel context.CancelFunc
	wake   chan struct{}
	// meter follows the calls of CatchUp.
	meter transfer.Meter
	// batches has the running calls of SendBatch. l.mu guards it.
	batches map[*batchCall]struct{}
	// roundTrip is nil if the Store sends no batches.
	roundTrip *roundTripFilter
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
	l.mu.Lock()
	p := f.core.Progress()
	peer := f.core.Peer()
	table := l.table
	l.mu.Unlock()
	return f.complete(p, peer, table)
}

// complete adds the cluster and the schema to the progress from the core.
func (f *Follower) complete(p leader.Progress, peer *metasrvpb.Peer, table *metasrvpb.Table) Progress {
	m := f.l.region.m
	p.Route.ClusterId = m.cfg.Self.Cluster()
	p.Route.Stamp = m.IncarnationStamp()
	if p.NeedsSchema {
		p.Route.Schema = &metasrvpb.SetSchema{TableId: table.GetId(), TableName: table.GetTableName(), Schema: table.GetSchema()}
	}
	return Progress{
		Route: p.Route, Peer: peer, Match: Position(p.Match), Known: p.Known,
		Committed: p.Committed, Required: p.Required, InSync: p.InSync, Backlog: p.Backlog,
	}
}

// startFollower starts to send the log to a replica. l.mu is held.
func startFollower(l *leadership, core *leader.Follower) *Follower {
	f := &Follower{l: l, core: core, id: core.ID(), wake: make(chan struct{}, 1)}
	f.meter.IgnoresOtherResponses = true
	f.roundTrip = l.region.m.roundTripTo(core.Peer().GetId())
	f.ctx, f.cancel = context.WithCancel(transfer.WithMeter(l.ctx, &f.meter))
	l.region.m.spawn(f.run)
	return f
}

// send starts the next batch, or wakes the goroutine for exclusive requests. l.mu is held.
func (f *Follower) send() {
	if f.core.IsPipelined() {
		f.startBatch()
		return
	}
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// run makes the exclusive requests until the leadership ends or the replica is removed.
func (f *Follower) run() {
	l := f.l
	for pause := minBackoff; f.ctx.Err() == nil; {
		var due, again bool
		var retry <-chan time.Time
		wake := f.wake
		l.step(func() { due = f.core.NeedsSend() && f.core.BeginSend(l.now()) }) // reading the lease is a system call
		if due {
			began := time.Now()
			response := f.response(f.catchUp())
			took := time.Since(began)
			l.step(func() {
				f.measure(response, took)
				again = l.core.Receive(f.core, response, l.now())
			})
			if again {
				pause = minBackoff
				continue
			}
			retry = time.After(pause)
			pause = min(2*pause, maxBackoff)
			if !errors.Is(response.Err, errConfigNotStored) {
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
	if leader.ReplicaIn(g.m.state(g.id).Config, f.id) == nil {
		return nil, errConfigNotStored
	}
	resumed := l.epoch == g.startConfig.GetLeaderEpoch()
	if resumed && g.m.IncarnationStamp().GetRehearsal() && !g.m.cfg.Leases.Lease(g.id, l.epoch).Granted {
		return nil, errOriginalAddrs
	}
	if p := f.Progress(); !p.Known && !p.Required {
		defer g.m.awaitContactSlot(f.ctx, p.Peer.GetId())()
	}
	return g.m.cfg.Store.CatchUp(f.ctx, f)
}

// response describes the outcome of a CatchUp or a SendBatch for the core.
func (f *Follower) response(ack *Ack, err error) leader.Response {
	g := f.l.region
	if err != nil {
		r := leader.Response{Err: err, Disconnected: errors.Is(err, ErrDisconnected)}
		if e, invalid := AsInvalidRoute(err); invalid {
			r.Epoch = e.LeaderEpoch
			r.Contradicts = e.LostSequence != 0
		}
		return r
	}
	r := leader.Response{Ack: ack, LogEnd: g.m.state(g.id).LogEnd.Seq}
	if ack.GetLogSequence() > r.LogEnd { // a Store may send a write before it reports it
		r.Err = g.m.withStorage(f.ctx, g.id, func(_ *region, own ReplicaState) error {
			r.LogEnd = own.LogEnd.Seq
			return f.ctx.Err()
		})
	}
	return r
}

package client

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// RegionKeeper tracks which regions a node leads, and until when the node may acknowledge writes to
// them. A HeartbeatTask with a RegionKeeper renews its leases. A datanode calls the keeper twice
// for each write:
//
//	w, err := keeper.BeginWrite(region)   // ErrNotRegionLeader, ErrNoLease: don't write
//	… number the write in w.Epoch(), store it here and on all other in-sync replicas …
//	err = w.End()                         // ErrOutcomeUnknown: don't acknowledge the write
//
// The keeper's clock includes the time in which the machine was suspended, if the operating system
// has such a clock. A lease covers a region under two conditions. A request reported the region as
// led in its epoch, after Lead was called. And metasrv granted a lease for that request or a later
// one.
type RegionKeeper struct {
	// now returns the time of the lease clock since an arbitrary start.
	now func() time.Duration

	// regions has the *leadership of each metasrv.RegionID, for BeginWrite. It is changed only with
	// mu held.
	regions sync.Map
	mu      sync.Mutex
	// led has the same leaderships in any order. listed has the leadership of each replica in the
	// last report, by its index there. An entry is nil or has ended if the node does not lead the
	// region. Most reports keep their order, so listed usually saves the lookup in regions.
	led, listed []*leadership
	// number counts the requests of all streams. leased is the number of the request for which the
	// current lease was granted.
	number, leased uint64
	// lapses counts how often the lease of a region ended before the next one was granted.
	lapses uint64
	// firstLease is closed and replaced when a leadership gets its first lease.
	firstLease chan struct{}
}

// leadership is one region that the node leads in one epoch.
type leadership struct {
	region, replica, epoch uint64
	// until is the end of the lease on the keeper's clock, in ns. It is 0 before the first lease
	// and after the leadership has ended.
	until atomic.Int64
	// reported is the last request that reported the leadership. since is the first request of the
	// unbroken series that ends there, or 0 if the latest request did not report the leadership.
	// The keeper's mu guards both.
	since, reported uint64
	// index is the index in led, -1 after the leadership has ended. The keeper's mu guards it.
	index int
	// requested has the last conf_version at which the node has asked for an in-sync set with each
	// replica. The keeper's mu guards it.
	requested map[uint64]uint64
}

// NewRegionKeeper returns the keeper of a node that leads no region.
func NewRegionKeeper() *RegionKeeper {
	return &RegionKeeper{now: leaseClock, firstLease: make(chan struct{})}
}

// Lead says that a replica of this node leads its region from now on, in an epoch that the node has
// made durable. The node can acknowledge writes after it has reported the leadership and metasrv
// has granted a lease. Lead does nothing if the replica already leads the region in this epoch, or
// if the node leads it in a later epoch.
func (k *RegionKeeper) Lead(region metasrv.RegionID, replica metasrv.ReplicaID, epoch uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if was := k.leadership(region); was != nil {
		if was.epoch > epoch || was.epoch == epoch && was.replica == uint64(replica) {
			return
		}
		k.end(was)
	}
	l := &leadership{region: uint64(region), replica: uint64(replica), epoch: epoch, index: len(k.led)}
	k.led = append(k.led, l)
	k.regions.Store(region, l)
}

// end removes a leadership from led. The caller holds k.mu.
func (k *RegionKeeper) end(l *leadership) {
	l.until.Store(0)
	last := len(k.led) - 1
	k.led[l.index], k.led[last].index = k.led[last], l.index
	k.led[last], k.led = nil, k.led[:last]
	l.index = -1
}

// Stop says that the node has stopped leading a region. Writes in progress must not be
// acknowledged.
func (k *RegionKeeper) Stop(region metasrv.RegionID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stop(region)
}

func (k *RegionKeeper) stop(region metasrv.RegionID) {
	if l := k.leadership(region); l != nil {
		k.end(l)
		k.regions.Delete(region)
	}
}

func (k *RegionKeeper) leadership(region metasrv.RegionID) *leadership {
	l, ok := k.regions.Load(region)
	if !ok {
		return nil
	}
	return l.(*leadership)
}

// BeginWrite checks that this node may write to a region. It returns metasrv.ErrNotRegionLeader if
// the node does not lead the region. It returns metasrv.ErrNoLease if the node leads the region but
// has no lease at the moment. Then either metasrv could not be reached in time, or it has not
// checked the leadership yet.
func (k *RegionKeeper) BeginWrite(region metasrv.RegionID) (Write, error) {
	l := k.leadership(region)
	if l == nil {
		return Write{}, metasrv.ErrNotRegionLeader.With("this node doesn't lead region %s", region)
	}
	if !k.hasLease(l) {
		return Write{}, metasrv.ErrNoLease.With("this node leads region %s in epoch %d, but has no lease from metasrv at the moment", region, l.epoch)
	}
	return Write{keeper: k, leadership: l}, nil
}

// AwaitFirstLease waits until this node has had a lease for a region in the given epoch or a later
// one. It returns the error of ctx if ctx ends first. It does not wait for the renewal of a lease
// that has ended.
//
// Frontends may learn of a new region leader before the leader itself does. AwaitFirstLease lets
// the datanode hold their requests until then.
func (k *RegionKeeper) AwaitFirstLease(ctx context.Context, region metasrv.RegionID, epoch uint64) error {
	for {
		k.mu.Lock()
		l, granted := k.leadership(region), k.firstLease
		k.mu.Unlock()
		if l != nil && l.epoch >= epoch && l.until.Load() != 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-granted:
		}
	}
}

func (k *RegionKeeper) hasLease(l *leadership) bool { return int64(k.now()) < l.until.Load() }

// Write is a write in progress.
type Write struct {
	keeper     *RegionKeeper
	leadership *leadership
}

// Epoch returns the leader epoch under which the write is numbered.
func (w Write) Epoch() uint64 { return w.leadership.epoch }

// End checks that a write may be acknowledged. Call it when all in-sync replicas have stored the
// write, just before the acknowledgement. The check is needed because the process may have been
// paused since BeginWrite.
//
// End returns metasrv.ErrOutcomeUnknown if the epoch or the lease has ended. Another node may then
// lead the region. The write must not be acknowledged, but it may survive.
func (w Write) End() error {
	if w.keeper.hasLease(w.leadership) {
		return nil
	}
	return metasrv.ErrOutcomeUnknown.With("the lease of region %s in epoch %d ended before the write was complete",
		metasrv.RegionID(w.leadership.region), w.leadership.epoch)
}

// ticket identifies a sent request, so that its response can grant a lease.
type ticket struct {
	// sequence is the number of the request on its stream. number is its number in the keeper.
	sequence, number uint64
	sentAt           time.Duration
	digest           uint64
}

// newTicket records a request that reports the replicas in stats and is about to be sent.
func (k *RegionKeeper) newTicket(stats []*metasrvpb.RegionStat) ticket {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.number++
	if len(k.listed) != len(stats) {
		k.listed = make([]*leadership, len(stats))
	}
	for i, s := range stats {
		if s.GetRole() != metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER || s.GetDemoted() {
			continue
		}
		l := k.listed[i]
		if l == nil || l.index < 0 || l.region != s.GetRegionId() {
			l = k.leadership(metasrv.RegionID(s.GetRegionId()))
			k.listed[i] = l
		}
		if l != nil && l.replica == s.GetReplicaId() && l.epoch == s.GetLeaderEpoch() {
			l.reported = k.number
		}
	}
	for _, l := range k.led {
		switch {
		case l.reported != k.number:
			l.since = 0
		case l.since == 0:
			l.since = k.number
		}
	}
	return ticket{number: k.number, sentAt: k.now()}
}

// applyLease applies the lease that metasrv granted for a request. The lease covers each region
// that this request and all later ones reported as led, except the replicas in ungranted. It
// replaces the previous lease, so regions that it does not cover lose their lease when it ends, or
// earlier. It returns false and changes nothing if the keeper has the lease of a later request.
func (k *RegionKeeper) applyLease(t ticket, lease time.Duration, ungranted []*metasrvpb.ReplicaRef) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if t.number < k.leased {
		return false
	}
	k.leased = t.number
	now := int64(k.now())
	without := make(map[replicaKey]bool, len(ungranted))
	for _, r := range ungranted {
		without[replicaKey{r.GetRegionId(), r.GetReplicaId()}] = true
	}
	until := int64(t.sentAt + lease)
	first := false
	for _, l := range k.led {
		before := l.until.Load()
		if l.since == 0 || l.since > t.number || without[replicaKey{l.region, l.replica}] {
			l.until.Store(min(before, until))
			continue
		}
		if before != 0 && before <= now && until > before {
			k.lapses++
		}
		l.until.Store(until)
		first = first || before == 0
	}
	if first {
		close(k.firstLease)
		k.firstLease = make(chan struct{})
	}
	return true
}

// demote ends the leadership that a DemoteRegion names, before the instruction is executed.
func (k *RegionKeeper) demote(d *metasrvpb.DemoteRegion) {
	k.mu.Lock()
	defer k.mu.Unlock()
	region := metasrv.RegionID(d.GetConfig().GetRegionId())
	if l := k.leadership(region); l != nil && l.replica == d.GetReplicaId() && l.epoch <= d.GetConfig().GetLeaderEpoch() {
		k.stop(region)
	}
}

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
// The lease clock keeps running during system suspend, if the operating system supports that. After
// Lead, a region is covered by a lease once two things have happened. First, a heartbeat has
// reported this node as the leader in that epoch. Second, metasrv has granted a lease for that
// heartbeat or a later one.
type RegionKeeper struct {
	// pendingSchemas maps a table id to the version of its last SetSchema, until that succeeds.
	pendingSchemas sync.Map
	// leaderClock is nil before the first lease.
	leaderClock atomic.Pointer[leaderClock]

	// now returns the current time on the lease clock, which has an arbitrary origin.
	now func() time.Duration

	// regions maps metasrv.RegionID to *regionLeadership. BeginWrite reads it without a lock;
	// writers hold mu.
	regions sync.Map
	mu      sync.Mutex
	// leaderships holds the values of regions, unordered. byReportIndex caches them by the
	// replica's index in the last heartbeat report, which saves most map lookups. A cached entry is
	// nil or outdated if the node does not lead that region.
	leaderships, byReportIndex []*regionLeadership
	// requestCount is the serial number of the last heartbeat sent, counted across all streams.
	// leasedRequest is the serial number of the heartbeat that obtained the current lease.
	requestCount, leasedRequest uint64
	// lapses counts how often a region's lease expired before it was renewed.
	lapses uint64
	// firstLeaseGranted wakes AwaitFirstLease. It is closed and replaced whenever a region gets its
	// first lease after Lead.
	firstLeaseGranted chan struct{}
	// stopping is true from HeartbeatTask.PrepareStop on.
	stopping atomic.Bool
}

// regionLeadership holds the lease state of one region that this node leads in one epoch.
type regionLeadership struct {
	region, replica, epoch uint64
	// leaseExpiry is the lease expiry on the lease clock, in ns. It is 0 before the first lease and
	// after the node stops leading.
	leaseExpiry atomic.Int64
	// covered is true if the node's latest lease covered the region, even if it has expired.
	covered atomic.Bool
	// policy is nil until metasrv has sent it.
	policy atomic.Pointer[metasrvpb.LeasePolicy]
	// firstReported and lastReported delimit the latest unbroken run of heartbeats that reported
	// this leadership, by serial number. firstReported is 0 if the last heartbeat omitted it. Both
	// are guarded by RegionKeeper.mu.
	firstReported, lastReported uint64
	// index is the position in RegionKeeper.leaderships, or -1 after removal. It is guarded by
	// RegionKeeper.mu.
	index int
	// inSyncRequested maps a replica id to the highest conf_version of any ChangeInSync request
	// that included the replica. It is guarded by RegionKeeper.mu.
	inSyncRequested map[uint64]uint64
}

// NewRegionKeeper returns a RegionKeeper with no regions.
func NewRegionKeeper() *RegionKeeper {
	return &RegionKeeper{now: leaseClock, firstLeaseGranted: make(chan struct{})}
}

// Lead records that replica, on this node, leads region in the given epoch, which the node must
// have persisted. Writes can be acknowledged once a heartbeat has reported this and metasrv has
// granted a lease. Lead does nothing if replica already leads in this epoch, or if the node leads
// in a later epoch.
func (k *RegionKeeper) Lead(region metasrv.RegionID, replica metasrv.ReplicaID, epoch uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if was := k.leadershipOf(region); was != nil {
		if was.epoch > epoch || was.epoch == epoch && was.replica == uint64(replica) {
			return
		}
		k.removeLeadership(was)
	}
	l := &regionLeadership{region: uint64(region), replica: uint64(replica), epoch: epoch, index: len(k.leaderships)}
	k.leaderships = append(k.leaderships, l)
	k.regions.Store(region, l)
}

// removeLeadership revokes l's lease and removes l from k.leaderships. The caller holds k.mu.
func (k *RegionKeeper) removeLeadership(l *regionLeadership) {
	l.leaseExpiry.Store(0)
	l.covered.Store(false)
	last := len(k.leaderships) - 1
	k.leaderships[l.index], k.leaderships[last].index = k.leaderships[last], l.index
	k.leaderships[last], k.leaderships = nil, k.leaderships[:last]
	l.index = -1
}

// Stop records that the node has stopped leading region. Writes in progress must not be
// acknowledged.
func (k *RegionKeeper) Stop(region metasrv.RegionID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stopLocked(region)
}

func (k *RegionKeeper) stopLocked(region metasrv.RegionID) {
	if l := k.leadershipOf(region); l != nil {
		k.removeLeadership(l)
		k.regions.Delete(region)
	}
}

func (k *RegionKeeper) leadershipOf(region metasrv.RegionID) *regionLeadership {
	l, ok := k.regions.Load(region)
	if !ok {
		return nil
	}
	return l.(*regionLeadership)
}

// BeginWrite checks that this node may write to region. It returns metasrv.ErrNotRegionLeader if
// the node is not the region's leader. It returns metasrv.ErrNoLease if the leader's lease has
// expired or has not been granted yet.
func (k *RegionKeeper) BeginWrite(region metasrv.RegionID) (Write, error) {
	l := k.leadershipOf(region)
	if l == nil {
		return Write{}, metasrv.ErrNotRegionLeader.With("this node doesn't lead region %s", region)
	}
	if !k.hasLease(l) {
		return Write{}, metasrv.ErrNoLease.With("this node leads region %s in epoch %d, but has no lease from metasrv at the moment", region, l.epoch)
	}
	return Write{keeper: k, leadership: l}, nil
}

// AwaitFirstLease blocks until this node has been granted a lease for region in the given epoch or
// a later one. The lease may have expired since. If ctx is done first, it returns ctx.Err().
//
// Frontends may learn of a new region leader before the leader itself does. A datanode uses
// AwaitFirstLease to delay these early requests.
func (k *RegionKeeper) AwaitFirstLease(ctx context.Context, region metasrv.RegionID, epoch uint64) error {
	for {
		k.mu.Lock()
		l, granted := k.leadershipOf(region), k.firstLeaseGranted
		k.mu.Unlock()
		if l != nil && l.epoch >= epoch && l.leaseExpiry.Load() != 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-granted:
		}
	}
}

func (k *RegionKeeper) hasLease(l *regionLeadership) bool {
	return int64(k.now()) < l.leaseExpiry.Load()
}

// Write is a write in progress.
type Write struct {
	keeper     *RegionKeeper
	leadership *regionLeadership
}

// Epoch returns the region's leader epoch at the time of BeginWrite.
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

// leaseRequest records a sent heartbeat. A lease granted in response is measured from sentAt.
type leaseRequest struct {
	// sequence is the heartbeat's position in its stream. number is its serial number across all
	// streams.
	sequence, number uint64
	sentAt           time.Duration
	digest           uint64
	unlisted         []*metasrvpb.RegionStat
}

// newLeaseRequest assigns a serial number and a send time to an outgoing heartbeat. It also records
// for which regions stats reports this node as the leader.
func (k *RegionKeeper) newLeaseRequest(stats []*metasrvpb.RegionStat) leaseRequest {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.requestCount++
	if len(k.byReportIndex) != len(stats) {
		k.byReportIndex = make([]*regionLeadership, len(stats))
	}
	for i, s := range stats {
		if s.GetRole() != metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER || s.GetDemoted() {
			continue
		}
		l := k.byReportIndex[i]
		if l == nil || l.index < 0 || l.region != s.GetRegionId() {
			l = k.leadershipOf(metasrv.RegionID(s.GetRegionId()))
			k.byReportIndex[i] = l
		}
		if l != nil && l.replica == s.GetReplicaId() && l.epoch == s.GetLeaderEpoch() {
			l.lastReported = k.requestCount
		}
	}
	for _, l := range k.leaderships {
		switch {
		case l.lastReported != k.requestCount:
			l.firstReported = 0
		case l.firstReported == 0:
			l.firstReported = k.requestCount
		}
	}
	return leaseRequest{number: k.requestCount, sentAt: k.now()}
}

// applyLease applies the lease that metasrv granted for heartbeat t. The lease covers a region if t
// and all later heartbeats reported this node as its leader, unless the region is in ungranted. The
// leases of other regions may be shortened, but are never extended. If a later heartbeat's lease is
// already applied, applyLease does nothing and returns false.
func (k *RegionKeeper) applyLease(t leaseRequest, lease time.Duration, ungranted []*metasrvpb.ReplicaRef) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if t.number < k.leasedRequest {
		return false
	}
	k.leasedRequest = t.number
	now := int64(k.now())
	without := make(map[replicaKey]bool, len(ungranted))
	for _, r := range ungranted {
		without[replicaKey{r.GetRegionId(), r.GetReplicaId()}] = true
	}
	until := int64(t.sentAt + lease)
	uncoveredUntil := until
	if k.stopping.Load() {
		uncoveredUntil = min(until, now)
	}
	first := false
	for _, l := range k.leaderships {
		before := l.leaseExpiry.Load()
		if l.firstReported == 0 || l.firstReported > t.number || without[replicaKey{l.region, l.replica}] {
			l.leaseExpiry.Store(min(before, uncoveredUntil))
			l.covered.Store(false)
			continue
		}
		if before != 0 && before <= now && until > before {
			k.lapses++
		}
		l.leaseExpiry.Store(until)
		l.covered.Store(true)
		first = first || before == 0
	}
	if first {
		close(k.firstLeaseGranted)
		k.firstLeaseGranted = make(chan struct{})
	}
	return true
}

// demote stops leading the region in d, without waiting for the instruction to be executed.
func (k *RegionKeeper) demote(d *metasrvpb.DemoteRegion) {
	k.mu.Lock()
	defer k.mu.Unlock()
	region := metasrv.RegionID(d.GetConfig().GetRegionId())
	if l := k.leadershipOf(region); l != nil && l.replica == d.GetReplicaId() && l.epoch <= d.GetConfig().GetLeaderEpoch() {
		k.stopLocked(region)
	}
}

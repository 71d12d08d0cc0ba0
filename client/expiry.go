package client

import (
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// leaderClock is the time of the metasrv leader, from the response with the node's current lease.
type leaderClock struct {
	// wallTimeMs is 0 if the leader runs an earlier release.
	wallTimeMs int64
	// receivedAt and leaseEnd are on the lease clock.
	receivedAt, leaseEnd time.Duration
	// metasrv has not compared the schemas of the unlisted regions, and vouches for none if
	// unsettled.
	unlisted  map[metasrv.RegionID]bool
	unsettled bool
}

func (k *RegionKeeper) recordLeaderClock(t leaseRequest, response *metasrvpb.HeartbeatResponse) {
	clock := &leaderClock{
		wallTimeMs: response.GetWallTimeMs(), receivedAt: k.now(), leaseEnd: t.sentAt + clampedDurationFromMillis(response.GetLeaseMs()),
		unlisted: map[metasrv.RegionID]bool{}, unsettled: response.GetSchemasUnsettled() || response.GetFullReportWanted(),
	}
	for _, s := range t.unlisted {
		clock.unlisted[metasrv.RegionID(s.GetRegionId())] = true
	}
	k.leaderClock.Store(clock)
}

// ExpiryTime returns the time from which a replica with the given schema version subtracts its time
// to live: the earlier of now and the metasrv leader's clock. So one wrong clock deletes no row.
//
// It returns false if no row may expire, because the replica may have missed that the time to live
// was raised. That holds without a lease, and while a newer schema is pending.
func (k *RegionKeeper) ExpiryTime(region metasrv.RegionID, schemaVersion uint64, now time.Time) (time.Time, bool) {
	clock, elapsed := k.leaderClock.Load(), k.now()
	if clock == nil || elapsed >= clock.leaseEnd || clock.unlisted[region] || k.HasNewerSchema(region.Table(), schemaVersion) {
		return time.Time{}, false
	}
	if _, noLease := k.BeginWrite(region); clock.unsettled && noLease != nil {
		return time.Time{}, false
	}
	if leader := time.UnixMilli(clock.wallTimeMs).Add(elapsed - clock.receivedAt); clock.wallTimeMs != 0 && leader.Before(now) {
		return leader, true
	}
	return now, true
}

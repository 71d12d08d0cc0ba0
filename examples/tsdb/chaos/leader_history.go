package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// leaderHistory records the elected leader of every region in every epoch, as seen by a route
// watch.
type leaderHistory struct {
	mu      sync.Mutex
	leaders map[regionEpoch]uint64
	// epochsByRegion maps a region id to its epochs that have a known leader, in ascending order.
	epochsByRegion map[uint64][]uint64
	latestEpoch    map[uint64]uint64
}

// regionEpoch identifies one leader_epoch of one region.
type regionEpoch struct{ region, number uint64 }

func newLeaderHistory() *leaderHistory {
	return &leaderHistory{leaders: map[regionEpoch]uint64{}, epochsByRegion: map[uint64][]uint64{}, latestEpoch: map[uint64]uint64{}}
}

// watch records region leaders and routes until ctx is done.
func (e *leaderHistory) watch(ctx context.Context, cl *client.Client, routes *routeHistory, onViolation func(error)) {
	next, seen := uint64(0), uint64(0)
	for ctx.Err() == nil {
		stream, err := cl.Router().Watch(ctx, &metasrvpb.WatchRoutesRequest{
			Header: &metasrvpb.RequestHeader{MinRevision: seen}, StartRevision: next,
		})
		for err == nil {
			var resp *metasrvpb.WatchRoutesResponse
			if resp, err = stream.Recv(); err != nil {
				break
			}
			for _, event := range resp.GetEvents() {
				if err := routes.record(event.GetUpdated(), resp.GetPeers()); err != nil {
					onViolation(err)
				}
				for _, r := range event.GetUpdated().GetRegionRoutes() {
					if err := e.record(r); err != nil {
						onViolation(err)
					}
				}
			}
			if resp.GetRevision() > 0 {
				next, seen = resp.GetRevision()+1, resp.GetRevision()
			}
		}
		if client.Reason(err) == metasrv.ErrCompacted.Reason {
			next = 0 // the revision was compacted, so reread all routes
		}
		loadgen.Sleep(ctx, 100*time.Millisecond)
	}
}

// record stores the leader and epoch of r. It fails if the epoch went backwards or already has
// another leader.
func (e *leaderHistory) record(r *metasrvpb.RegionRoute) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	region, number, replica := r.GetRegion().GetId(), r.GetLeaderEpoch(), r.GetLeaderReplicaId()
	if last := e.latestEpoch[region]; number < last {
		return fmt.Errorf("the leader_epoch of region %d went back from %d to %d", region, last, number)
	}
	e.latestEpoch[region] = number
	if replica == 0 {
		return nil // the region has no leader while a restore reconciles its replicas
	}
	at := regionEpoch{region, number}
	if known, ok := e.leaders[at]; ok && known != replica {
		return fmt.Errorf("region %d has two leaders in epoch %d: replicas %d and %d", region, number, known, replica)
	}
	if _, ok := e.leaders[at]; !ok {
		e.leaders[at] = replica
		e.epochsByRegion[region] = append(e.epochsByRegion[region], number)
	}
	return nil
}

// hasSeenEpoch reports whether the watch has seen a leader for region in the given epoch or a later
// one.
func (e *leaderHistory) hasSeenEpoch(region, number uint64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.lastElectedEpoch(region) >= number
}

// lastElectedEpoch returns region's latest epoch with a known leader, or 0. The caller holds e.mu.
func (e *leaderHistory) lastElectedEpoch(region uint64) uint64 {
	if numbers := e.epochsByRegion[region]; len(numbers) > 0 {
		return numbers[len(numbers)-1]
	}
	return 0
}

// electionCount returns the total number of region leader elections, not counting the initial
// leaders.
func (e *leaderHistory) electionCount() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.leaders) - len(e.latestEpoch)
}

package datanode

import (
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv/examples/tsdb/store"
)

// region holds the in-memory state of one local replica, such as its write queue and leadership.
type region struct {
	service *Service
	replica *store.Replica
	// size caches the size of the replica. Only the heartbeat reports use it.
	size cachedSize
	// copyBytesReceived counts the bytes received of an incoming replica copy. Heartbeats add it to
	// the replica's size, so that metasrv sees progress.
	copyBytesReceived atomic.Uint64

	// readBarrier lets concurrent queries share one confirmUpToDate check.
	readBarrier checkBatcher

	// replayLock is held while replicated writes are stored and journaled, and during a promotion.
	replayLock *semaphore.Weighted

	mu sync.Mutex
	// leading is the current leadership. It is nil if the replica doesn't lead its region.
	leading *leadership
	// queue holds the writes that wait for a group commit. running is true while a goroutine drains
	// it.
	queue       []*pendingWrite
	queuedBytes int
	running     bool
	// sizer sizes the write groups by their measured duration.
	sizer batchSizer
	// closed means that the replica is neither served nor reported until it is opened again.
	closed bool
	// resignedEpoch is the highest epoch in which this replica resigned as leader. A promotion in
	// this or an earlier epoch fails with resignReason.
	resignedEpoch uint64
	resignReason  error
}

// resumeLeading resumes leading the region after a restart, in the same epoch.
func (g *region) resumeLeading() { g.ensureLeadership(true) }

// startLeading starts leading the region in the replica's persisted epoch. If it already leads in
// that epoch, it only applies the persisted configuration.
func (g *region) startLeading() { g.ensureLeadership(false) }

func (g *region) ensureLeadership(resumed bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	// Read the state while holding g.mu. Otherwise a stale state could replace the leadership of a
	// newer epoch.
	s := g.replica.State()
	if !s.Leads() || g.closed || s.LeaderEpoch <= g.resignedEpoch {
		return
	}
	if g.leading == nil || g.leading.epoch != s.LeaderEpoch {
		if g.leading != nil {
			g.leading.stepDown(errLeadershipLost(g))
		}
		g.leading = newLeadership(g, s)
		g.leading.awaitingLogEnds = resumed
	}
	g.leading.applyConfig(s.Config)
	g.service.keeper.Lead(g.replica.Region(), g.replica.ID(), s.LeaderEpoch)
}

// stopLeading steps down if the replica leads in an epoch lower than belowEpoch. In-flight writes
// fail with err.
func (g *region) stopLeading(belowEpoch uint64, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if l := g.leading; l != nil && l.epoch < belowEpoch {
		g.service.keeper.Stop(g.replica.Region())
		g.leading = nil
		l.stepDown(err)
	}
}

// leadership returns the current leadership, or nil if the replica doesn't lead.
func (g *region) leadership() *leadership {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.leading
}

// errLeadershipLost returns the error for a replica that has lost the leadership.
func errLeadershipLost(g *region) error {
	return invalidRouteError(g.replica.Region(), g.replica, "the replica on this datanode leads the region no longer")
}

// watchFollowers periodically checks the followers of all regions that this node leads. It asks
// metasrv to remove stalled followers from the in-sync set, and to add caught-up followers.
func (s *Service) watchFollowers() {
	ticker := time.NewTicker(healthCheckInterval)
	defer ticker.Stop()
	last := time.Now()
	for {
		select {
		case <-s.ctx.Done():
			return
		case now := <-ticker.C:
			// Cap the elapsed time, so that a pause of this process doesn't make the followers look
			// stalled.
			elapsed := min(now.Sub(last), 2*healthCheckInterval)
			last = now
			for _, g := range s.allRegions() {
				if l := g.leadership(); l != nil {
					l.reconcileInSyncSet(elapsed)
				}
			}
		}
	}
}

// healthCheckInterval is how often a region leader checks the progress of its followers.
const healthCheckInterval = 200 * time.Millisecond

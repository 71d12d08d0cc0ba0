package datanode

import (
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv/examples/tsdb/store"
)

// region is the in-memory state of a replica in the service.
type region struct {
	service *Service
	replica *store.Replica
	// size caches the size of the replica. Only the heartbeat reports use it.
	size cachedSize
	// received is the size of an incoming copy. Reports include it, so that metasrv sees progress.
	received atomic.Uint64

	// reads lets concurrent queries share one check that the replica is complete.
	reads checkBatcher

	// storing is held while writes of the region leader are stored and written to the journal.
	storing *semaphore.Weighted

	mu sync.Mutex
	// leading is the current leadership. It is nil if the replica doesn't lead its region.
	leading *leadership
	// waiting has the writes that are in no group yet. running reports whether a goroutine handles
	// them.
	waiting      []*pendingWrite
	waitingBytes int
	running      bool
	// pace sizes the write groups by their measured duration.
	pace partSizer
	// closed means that the replica is neither served nor reported until it is opened again.
	closed bool
	// resignedEpoch is the last epoch in which the replica must not lead. resignReason is the
	// reason.
	resignedEpoch uint64
	resignReason  error
}

// resume continues the leadership of an earlier process, in the same epoch.
func (g *region) resume() { g.leadAs(true) }

// lead starts the leadership for the epoch in the replica's durable state. If the replica already
// leads in that epoch, lead only applies the configuration.
func (g *region) lead() { g.leadAs(false) }

func (g *region) leadAs(resumed bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	// Read under the lock, so that an older state can't end a newer leadership.
	s := g.replica.State()
	if !s.Leads() || g.closed || s.LeaderEpoch <= g.resignedEpoch {
		return
	}
	if g.leading == nil || g.leading.epoch != s.LeaderEpoch {
		if g.leading != nil {
			g.leading.end(errHandedOver(g))
		}
		g.leading = newLeadership(g, s)
		g.leading.resumed = resumed
	}
	g.leading.configure(s.Config)
	g.service.keeper.Lead(g.replica.Region(), g.replica.ID(), s.LeaderEpoch)
}

// stopLeading ends the leadership if its epoch is below the given epoch. Then no more writes are
// acknowledged under it.
func (g *region) stopLeading(below uint64, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if l := g.leading; l != nil && l.epoch < below {
		g.service.keeper.Stop(g.replica.Region())
		g.leading = nil
		l.end(err)
	}
}

// leadership returns the current leadership, or nil if the replica doesn't lead.
func (g *region) leadership() *leadership {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.leading
}

// errHandedOver returns the error for a replica that has lost the leadership.
func errHandedOver(g *region) error {
	return invalidRoute(g.replica.Region(), g.replica, "the replica on this datanode leads the region no longer")
}

// watch reviews the regions that this node leads. Followers that don't respond leave the in-sync
// set, and followers that have caught up return to it.
func (s *Service) watch() {
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	last := time.Now()
	for {
		select {
		case <-s.ctx.Done():
			return
		case now := <-ticker.C:
			// Time for which this process was paused doesn't count against the followers.
			passed := min(now.Sub(last), 2*watchInterval)
			last = now
			for _, g := range s.allRegions() {
				if l := g.leadership(); l != nil {
					l.reviewInSync(passed)
				}
			}
		}
	}
}

// watchInterval is how often a region leader checks the progress of its followers.
const watchInterval = 200 * time.Millisecond

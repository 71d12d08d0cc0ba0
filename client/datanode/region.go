package datanode

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/internal/leader"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// region is the volatile state of one local replica.
type region struct {
	m  *Manager
	id metasrv.RegionID
	// startConfig is the configuration that was on the disk when this process started, or nil.
	startConfig *metasrvpb.RegionConfig
	// storage is held while the log or the Assignment of the replica changes. So the check of an
	// epoch and the write that depends on it are one step. It guards forgotten, which is true once
	// the Manager has dropped this value.
	storage   *semaphore.Weighted
	forgotten bool
	// followed is from the last request that this process has followed. storage guards it.
	followed leader.Followed
	// writing is the leadership whose write is being stored, and staging describes the staged
	// entries of a follower. storage guards them.
	writing *leadership
	staging leader.Staging
	// stageTime is how long the last Stage has taken, until the log grows. storage guards it.
	stageTime time.Duration
	// replaced is the last damaged replica that AddLearner has deleted. storage guards it.
	replaced metasrv.ReplicaID
	// acknowledged is the last entry that a leader may have acknowledged before its damage, or nil.
	acknowledged atomic.Pointer[Position]
	// verified is false while the log may be from an old disk image. requestedFork is the epoch of
	// the last fork that this process has asked for.
	verified      atomic.Bool
	requestedFork atomic.Uint64
	// reached is true once a leader has brought this process to the end of its log.
	reached atomic.Bool
	// closed is true from CloseRegion until OpenRegion.
	closed atomic.Bool
	// leading is nil unless the replica leads. mu is held to change it.
	leading atomic.Pointer[leadership]

	mu sync.Mutex
	// resignedEpoch is the last epoch in which the replica must not lead, because of resignReason.
	resignedEpoch uint64
	resignReason  error
	// schemaChanged belongs to nextSchema. schemaError is why the last schema was not stored.
	schemaChanged chan struct{}
	schemaError   string
}

// origin returns what this process knows about the log. A Store that saves no writes needs no fork.
func (g *region) origin() leader.Origin {
	return leader.Origin{StartConfig: g.startConfig, Verified: g.verified.Load() || !g.m.savesRollbacks(), RequestedFork: g.requestedFork.Load()}
}

// lead makes the leadership match the stored Assignment.
func (g *region) lead() {
	g.mu.Lock()
	defer g.mu.Unlock()
	state := g.m.state(g.id) // under g.mu, or an old state could replace a newer leadership
	if state.Damage == nil {
		g.acknowledged.Store(nil)
	}
	if !state.Leads() || state.Damage != nil || g.closed.Load() || state.Epoch <= g.resignedEpoch {
		l := g.leading.Load()
		g.stopLeadingLocked(math.MaxUint64)
		if l != nil && state.Damage != nil {
			l.step(func() { g.acknowledged.Store(new(Position(l.core.LastAcknowledged()))) })
		}
		return
	}
	if g.stopLeadingLocked(state.Epoch); g.leading.Load() == nil {
		g.leading.Store(newLeadership(g, state))
	}
	g.configure(state.Config) // first, or a write could find a lease and no followers
	g.m.cfg.Leases.Lead(g.id, state.ID, state.Epoch)
}

// configure passes config to the leadership of its epoch, if there is one.
func (g *region) configure(config *metasrvpb.RegionConfig) {
	if l := g.leading.Load(); l != nil && l.epoch == config.GetLeaderEpoch() {
		l.applyConfig(config)
	}
}

// stopLeading ends a leadership in an epoch below the given one. Its writes fail.
func (g *region) stopLeading(belowEpoch uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stopLeadingLocked(belowEpoch)
}

func (g *region) stopLeadingLocked(belowEpoch uint64) {
	if l := g.leading.Load(); l != nil && l.epoch < belowEpoch {
		g.m.cfg.Leases.Stop(g.id)
		g.leading.Store(nil)
		l.cancel(g.m.state(g.id).invalidRoute("the replica on this datanode has stopped leading the region"))
	}
}

// resign stops leading for the rest of an epoch, so that metasrv elects another replica.
func (g *region) resign(epoch uint64, reason error) {
	g.mu.Lock()
	g.resignedEpoch, g.resignReason = epoch, reason
	g.stopLeadingLocked(epoch + 1)
	g.mu.Unlock()
	g.m.cfg.Heartbeats.Beat()
}

// checkNotResigned returns why the replica must not lead in epoch, or nil.
func (g *region) checkNotResigned(epoch uint64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if epoch <= g.resignedEpoch {
		return g.resignReason
	}
	return nil
}

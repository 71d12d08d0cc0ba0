package datanode

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/internal/leader"
)

var errNotStaged = metasrv.ErrNotReady.With("the follower can't stage these entries")

// Stager is a Replica whose followers write entries while their leader is still syncing them, so
// that a write waits for one sync and not for two in a row.
//
// The leader sends the entries to the followers that Node.Offer names, and they call Node.Stage.
// Staged entries are durable, but LogEnd has them only after a restart. CatchUp sends them as
// usual, and the follower then adds them to its log without a sync.
type Stager interface {
	// Unstage durably removes the staged entries, if there are any. It may also follow a failed
	// Stage. It doesn't run beside the callbacks of Write, Follow and Stage.
	Unstage() error
}

// stagingStore is a Store whose replicas may be Stagers.
type stagingStore interface {
	unstage(region metasrv.RegionID) error
}

func (s *folderStore[R]) unstage(region metasrv.RegionID) error {
	return s.write(&Route{RegionId: uint64(region)}, func(r R) (int, error) { return 0, Replica(r).(Stager).Unstage() })
}

// Offer returns the followers that may stage the next entries of a region, up to the entry last.
// Call it only in the callback of Write, right before these entries are written. If they are then
// not stored, the replica stops leading.
func (n *Node[R]) Offer(region metasrv.RegionID, last uint64) (offers []Progress) {
	l := n.manager.region(region).writing
	l.step(func() {
		for _, p := range l.core.Offer(last) {
			f := l.followers[l.core.Follower(p.Route.GetReplicaId())]
			offers = append(offers, f.complete(p, f.core.Peer(), l.table))
		}
	})
	return offers
}

// Stage runs the request of an Offer on the follower. stage durably writes the entries, if they
// directly follow LogEnd. The leader needs no response.
func (n *Node[R]) Stage(ctx context.Context, route *Route, stage func(r R) error) error {
	m := n.manager
	return m.withStorage(ctx, metasrv.RegionID(route.GetRegionId()), func(g *region, state ReplicaState) error {
		if _, err := m.Lookup(route); err != nil {
			return err
		}
		if err := g.checkSpaceToFollow(route); err != nil {
			return err
		}
		follows := leader.MayFollow(route, state.Epoch, state.Role) && leader.IsForProcess(route, m.cfg.Heartbeats.Incarnation())
		if !follows || !g.staging.Begin(route, state.Epoch, leader.Position(state.LogEnd)) {
			return errNotStaged
		}
		began := time.Now()
		defer func() { g.stageTime = time.Since(began) }()
		return m.storeWrite(g, state, true, func() error {
			return n.store.write(route, func(r R) (int, error) { return 0, stage(r) })
		})
	})
}

// unstage removes the staged entries before the replica stores a new epoch. A restart would
// otherwise add them to a log that a later leader has seen without them. g.storage is held.
func (g *region) unstage() error {
	if !g.m.stages {
		return nil
	}
	if err := g.m.cfg.Store.(stagingStore).unstage(g.id); err != nil {
		return err
	}
	g.staging.Clear()
	return nil
}

package datanode

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A process can't tell its disk from an old image of it. So the log of a replica is unverified
// after each start, and a leader stores no write until it is verified. See "Forks" in DESIGN.md.

// newFork returns a fork at the start of the leadership, with the given first epoch.
func (l *leadership) newFork(epoch uint64) *metasrvpb.Fork {
	return &metasrvpb.Fork{LeaderEpoch: epoch, LogEpoch: l.inherited.Epoch, LogSequence: l.inherited.Seq}
}

func (l *leadership) isVerified() bool {
	select {
	case <-l.verified:
		return true
	default:
		return false
	}
}

// markVerified lets writes begin, and tells the followers. l.mu is held.
func (l *leadership) markVerified() {
	if l.isVerified() {
		return
	}
	l.region.verified.Store(true)
	close(l.verified)
	for _, f := range l.followers {
		f.probe()
	}
}

// verifyByComparison marks the log as verified if no follower's log is longer. l.mu is held, and
// the configuration is current.
func (l *leadership) verifyByComparison() {
	if l.isVerified() || l.pendingChange.GetFork() != nil { // the log must still end at the requested fork
		return
	}
	if l.region.mayHaveMissedRemoval(l.config) {
		return
	}
	for _, f := range l.followers {
		if !f.compared {
			return
		}
	}
	l.markVerified()
}

// mayHaveMissedRemoval reports whether a replica may have been removed between g.startConfig and
// config. The removed replica may have the longest log, and the leader never compares that log.
func (g *region) mayHaveMissedRemoval(config *metasrvpb.RegionConfig) bool {
	start := g.startConfig
	if start == nil || hasForkMarker(start) {
		return true
	}
	for _, r := range start.GetReplicas() {
		if replicaIn(config, r.GetReplicaId()) == nil {
			return true
		}
	}
	// A replica may also have been added and then removed. Each of these two changes raises
	// conf_version, but not the epoch.
	changes := config.GetConfVersion() - start.GetConfVersion()
	epochs := config.GetLeaderEpoch() - start.GetLeaderEpoch()
	return changes >= epochs+2
}

// hasForkMarker reports whether a stored configuration has the marker of withForkMarker.
func hasForkMarker(config *metasrvpb.RegionConfig) bool {
	return slices.ContainsFunc(config.GetForks(), func(f *metasrvpb.Fork) bool { return f.GetLeaderEpoch() == 0 })
}

// withForkMarker returns a with a marker if the log needs a fork, so that the need survives a
// restart. The marker is a fork of epoch 0, which never makes a replica save writes.
func (g *region) withForkMarker(a Assignment) Assignment {
	if a.Config == nil || g.startsVerified(a.Config) || !g.mayHaveMissedRemoval(a.Config) || hasForkMarker(a.Config) {
		return a
	}
	a.Config = proto.CloneOf(a.Config)
	a.Config.Forks = slices.Insert(a.Config.Forks, 0, &metasrvpb.Fork{})
	return a
}

// planFork returns the fork to ask for with the given in-sync set, or nil. It waits for the
// followers in the set, because a longer log there would make this leader resign. l.mu is held.
func (l *leadership) planFork(set []uint64) *metasrvpb.Fork {
	if l.isVerified() || slices.ContainsFunc(set, func(id uint64) bool { return l.followers[id] != nil && !l.followers[id].compared }) {
		return nil
	}
	l.region.requestedFork.Store(l.epoch + 1)
	return l.newFork(l.epoch + 1)
}

// startsVerified reports whether a leadership with config needs no comparison.
func (g *region) startsVerified(config *metasrvpb.RegionConfig) bool {
	forked := slices.ContainsFunc(config.GetForks(), func(f *metasrvpb.Fork) bool { return f.GetLeaderEpoch() == g.requestedFork.Load() })
	return !g.m.savesRollbacks() || g.verified.Load() || forked && g.requestedFork.Load() == config.GetLeaderEpoch()
}

// awaitVerified waits until the leader may store writes.
func (l *leadership) awaitVerified(ctx context.Context) error {
	if l.isVerified() {
		return nil
	}
	select {
	case <-l.verified:
		return nil
	case <-l.ctx.Done():
		if l.region.m.ctx.Err() == nil {
			return context.Cause(l.ctx)
		}
	case <-ctx.Done():
	case <-time.After(replicationTimeout):
	}
	return metasrv.ErrNotReady.With("region %s: the restarted leader waits for its other replicas, or for a new epoch from metasrv", l.region.id)
}

// addForks completes the route of a request to a follower. l.mu is held.
func (l *leadership) addForks(route *Route) {
	if route.Forks = l.config.GetForks(); l.isVerified() {
		route.VerifiedSequence = new(max(l.committed, l.inherited.Seq))
	} else { // the comparison itself removes the entries of earlier epochs
		route.Forks = append(slices.Clip(route.Forks), l.newFork(l.epoch))
	}
}

// noteFollowed updates g.verified after a request of a region leader. An unverified leader may add
// the replica to the in-sync set although both lack writes.
func (g *region) noteFollowed(route *Route, end Position) {
	switch {
	case route.VerifiedSequence != nil && end.Seq >= route.GetVerifiedSequence():
		g.verified.Store(true)
	case route.VerifiedSequence == nil && len(route.GetForks()) > 0:
		g.verified.Store(false)
	}
}

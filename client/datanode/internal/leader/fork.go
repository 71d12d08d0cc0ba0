package leader

import (
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Origin is what a process knows about the log of a replica, across leaderships. A process can't
// tell its disk from an old image of it. So the log is unverified after each start, and a leader
// stores no write until it is verified.
type Origin struct {
	// StartConfig is the configuration that was on the disk when the process started, or nil.
	StartConfig *metasrvpb.RegionConfig
	// Verified is false while the log may be from an old disk image.
	Verified bool
	// RequestedFork is the epoch of the last fork that the process has asked for.
	RequestedFork uint64
}

// startsVerified reports whether a leadership with config needs no comparison.
func (o Origin) startsVerified(config *metasrvpb.RegionConfig) bool {
	forked := slices.ContainsFunc(config.GetForks(), func(f *metasrvpb.Fork) bool { return f.GetLeaderEpoch() == o.RequestedFork })
	return o.Verified || forked && o.RequestedFork == config.GetLeaderEpoch()
}

// mayHaveMissedRemoval reports whether a replica may have been removed between o.StartConfig and
// config. The removed replica may have the longest log, and the leader never compares that log.
func (o Origin) mayHaveMissedRemoval(config *metasrvpb.RegionConfig) bool {
	start := o.StartConfig
	if start == nil || hasForkMarker(start) {
		return true
	}
	for _, r := range start.GetReplicas() {
		if ReplicaIn(config, r.GetReplicaId()) == nil {
			return true
		}
	}
	// A replica may also have been added and then removed. Each of these two changes raises
	// conf_version, but not the epoch.
	changes := config.GetConfVersion() - start.GetConfVersion()
	epochs := config.GetLeaderEpoch() - start.GetLeaderEpoch()
	return changes >= epochs+2
}

// hasForkMarker reports whether a stored configuration has the marker of ConfigToStore.
func hasForkMarker(config *metasrvpb.RegionConfig) bool {
	return slices.ContainsFunc(config.GetForks(), func(f *metasrvpb.Fork) bool { return f.GetLeaderEpoch() == 0 })
}

// ConfigToStore returns config with a marker if the log needs a fork, so that the need survives a
// restart. The marker is a fork of epoch 0, which never makes a replica save writes.
func (o Origin) ConfigToStore(config *metasrvpb.RegionConfig) *metasrvpb.RegionConfig {
	if config == nil || o.startsVerified(config) || !o.mayHaveMissedRemoval(config) || hasForkMarker(config) {
		return config
	}
	config = proto.CloneOf(config)
	config.Forks = slices.Insert(config.Forks, 0, &metasrvpb.Fork{})
	return config
}

// newFork returns a fork at the start of the leadership, with the given first epoch.
func (l *Leader) newFork(epoch uint64) *metasrvpb.Fork {
	return &metasrvpb.Fork{LeaderEpoch: epoch, LogEpoch: l.inherited.Epoch, LogSequence: l.inherited.Seq}
}

// markVerified lets writes begin, and tells the followers.
func (l *Leader) markVerified() {
	if l.verified {
		return
	}
	l.verified = true
	l.out.Verified = true
	l.out.Changed = true
	for _, f := range l.followers {
		f.probe()
	}
}

// verifyByComparison marks the log as verified if no follower's log is longer. The configuration
// must be current.
func (l *Leader) verifyByComparison() {
	if l.verified || l.pendingChange.GetFork() != nil { // the log must still end at the requested fork
		return
	}
	if l.origin.mayHaveMissedRemoval(l.config) {
		return
	}
	if !slices.ContainsFunc(l.followers, func(f *Follower) bool { return !f.compared }) {
		l.markVerified()
	}
}

// planFork returns the fork to ask for with the given in-sync set, or nil. It waits for the
// followers in the set, because a longer log there would make this leader resign.
func (l *Leader) planFork(set []uint64) *metasrvpb.Fork {
	if l.verified || slices.ContainsFunc(l.followers, func(f *Follower) bool { return slices.Contains(set, f.ID()) && !f.compared }) {
		return nil
	}
	return l.newFork(l.epoch + 1)
}

// addForks completes the route of a request to f.
func (f *Follower) addForks(route *datanodepb.Route) {
	l := f.l
	route.Forks = l.config.GetForks()
	switch {
	case !l.verified: // the comparison itself removes the entries of earlier epochs
		route.Forks = append(slices.Clip(route.Forks), l.newFork(l.epoch))
	case !f.verifies: // without a lease, a successor may have acknowledged more
		route.VerifiedSequence = new(uint64(math.MaxUint64))
	default: // an earlier process of the follower may have acknowledged more than is committed
		route.VerifiedSequence = new(max(l.LastAcknowledged().Seq, f.match.Seq))
	}
}

// verifyIdleFollowers probes the followers whose last response could not verify their logs.
func (l *Leader) verifyIdleFollowers(lease Lease, budget *Budget) {
	for _, f := range l.followers {
		probing := f.err == nil && f.probesAnswered < f.probesWanted
		if lease.Valid && l.verified && !f.verified && f.idle() && !probing && budget.Probes > 0 {
			budget.Probes--
			f.probe()
		}
	}
}

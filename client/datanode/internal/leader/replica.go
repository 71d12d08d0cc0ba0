package leader

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// This file has the rules that a leader relies on in the replicas that follow it.

// Position identifies a log entry. See datanode.Position.
type Position struct{ Epoch, Seq uint64 }

func (p Position) isAfter(o Position) bool {
	return cmp.Or(cmp.Compare(p.Epoch, o.Epoch), cmp.Compare(p.Seq, o.Seq)) > 0
}

// ReplicaIn returns a replica of config, or nil.
func ReplicaIn(config *metasrvpb.RegionConfig, id uint64) *metasrvpb.ReplicaConfig {
	for _, r := range config.GetReplicas() {
		if r.GetReplicaId() == id {
			return r
		}
	}
	return nil
}

// MayFollow reports whether a replica with the given stored epoch and role accepts a request with
// route. It must store a newer epoch before it responds.
func MayFollow(route *datanodepb.Route, epoch uint64, role metasrvpb.ReplicaRole) bool {
	if route.GetLeaderEpoch() == epoch {
		return role != metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER
	}
	return route.GetLeaderEpoch() > epoch
}

// IsForProcess reports whether the process with the given incarnation may follow a request with
// route. A batch could otherwise verify a log that lacks the entries of an Ack in flight.
func IsForProcess(route *datanodepb.Route, incarnation uint64) bool {
	return route.GetFollowerIncarnation() == 0 || route.GetFollowerIncarnation() == incarnation
}

// Contradicts reports whether a log that ends at end has an entry of the route's epoch, where the
// unverified leader has an older entry. That leader is on an old disk, and the logs can't be
// joined. The replica must refuse, and the leader then resigns.
func Contradicts(route *datanodepb.Route, end Position) bool {
	forks := route.GetForks()
	if route.VerifiedSequence != nil || len(forks) == 0 {
		return false
	}
	inherited := forks[len(forks)-1]
	return end.Epoch == route.GetLeaderEpoch() && inherited.GetLogEpoch() < end.Epoch && inherited.GetLogSequence() >= end.Seq
}

// Followed has the epoch and the forks of the last request that a process has followed.
type Followed struct {
	Epoch uint64
	Forks []*metasrvpb.Fork
}

// covers reports whether the process has saved its writes for fork already. A leader that comes
// back on an old disk has another fork in the same epoch.
func (f Followed) covers(fork *metasrvpb.Fork) bool {
	if fork.GetLeaderEpoch() == f.Epoch {
		return slices.ContainsFunc(f.Forks, func(known *metasrvpb.Fork) bool { return proto.Equal(known, fork) })
	}
	return fork.GetLeaderEpoch() < f.Epoch
}

// SaveAfter returns the entry after which a log that ends at end has writes that one of the forks
// has left behind. It returns end if there are none.
func SaveAfter(end Position, followed Followed, forks []*metasrvpb.Fork) Position {
	after := end
	for _, f := range forks {
		at := Position{f.GetLogEpoch(), f.GetLogSequence()}
		if f.GetLeaderEpoch() > end.Epoch && after.isAfter(at) && !followed.covers(f) {
			after = at
		}
	}
	return after
}

// VerifiedByFollowing returns Origin.Verified after a request with route has brought the log to
// end. An unverified leader may add the replica to the in-sync set although both lack writes.
func VerifiedByFollowing(was bool, route *datanodepb.Route, end uint64) bool {
	if route.VerifiedSequence != nil {
		return was || end >= route.GetVerifiedSequence()
	}
	return was && len(route.GetForks()) == 0 // a leader of an earlier release sends neither
}

// Package digest hashes a node's replica list, including each replica's role, epoch and
// configuration version. Leases depend on these fields. The node and the metasrv leader compute the
// digest independently, to detect when their views diverge.
package digest

import (
	"math/bits"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Replica holds the fields of one replica that go into the digest.
type Replica struct {
	RegionID, ReplicaID      uint64
	LeaderEpoch, ConfVersion uint64
	Role                     metasrvpb.ReplicaRole
	Demoted                  bool
}

// Sum returns the hash of r. A node's digest is the sum of its replicas' hashes modulo 2^64, so it
// is independent of order, and 0 without replicas.
func (r Replica) Sum() uint64 {
	role := uint64(r.Role) << 1
	if r.Demoted {
		role |= 1
	}
	h := mix(r.RegionID)
	h = mix(h ^ r.ReplicaID)
	h = mix(h ^ bits.RotateLeft64(r.LeaderEpoch, 32) ^ r.ConfVersion)
	return mix(h ^ role)
}

// Of returns the digest of a node, given its full report.
func Of(stats []*metasrvpb.RegionStat) uint64 {
	sum := uint64(0)
	for _, s := range stats {
		sum += Stat(s).Sum()
	}
	return sum
}

// Stat extracts the digest fields from a reported RegionStat.
func Stat(s *metasrvpb.RegionStat) Replica {
	return Replica{
		RegionID: s.GetRegionId(), ReplicaID: s.GetReplicaId(),
		LeaderEpoch: s.GetLeaderEpoch(), ConfVersion: s.GetConfVersion(),
		Role: s.GetRole(), Demoted: s.GetDemoted(),
	}
}

// mix is the finalizer of splitmix64.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

package router

import (
	"github.com/metasrv/metasrv/heartbeat/succession"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// Condition describes whether a replica can currently serve its region.
type Condition = succession.Condition

// Conditions of replicas. Package succession describes them.
const (
	Reachable      = succession.Reachable
	Silent         = succession.Silent
	Failed         = succession.Failed
	Down           = succession.Down
	Opening        = succession.Opening
	Unable         = succession.Unable
	Absent         = succession.Absent
	SetBack        = succession.SetBack
	OtherStorage   = succession.OtherStorage
	Removed        = succession.Removed
	Unleased       = succession.Unleased
	UnleasedSilent = succession.UnleasedSilent
	GroupSilent    = succession.GroupSilent
)

// Succession lists the candidates to replace a region leader. It is like succession.Result, except
// that Failed holds replica ids.
type Succession struct {
	Candidates []*storagepb.ReplicaRecord
	Failed     []uint64
	Unclean    bool
}

// Successors returns the candidates to replace region's failed leader, using
// succession.FindSuccessors. condition supplies each replica's availability.
func Successors(route *storagepb.RouteRecord, region *storagepb.RegionRecord, condition func(*storagepb.ReplicaRecord) Condition) Succession {
	next := succession.FindSuccessors(region.GetReplicas(), func(r *storagepb.ReplicaRecord) succession.Replica {
		return succession.Replica{
			Leads: r.GetReplicaId() == region.GetLeaderReplicaId(), InSync: r.GetInSync(), Learner: r.GetLearner(), Condition: condition(r),
		}
	}, route.GetUncleanFailover())
	s := Succession{Candidates: next.Candidates, Unclean: next.Unclean}
	for _, r := range next.Failed {
		s.Failed = append(s.Failed, r.GetReplicaId())
	}
	return s
}

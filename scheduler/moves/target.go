package moves

import (
	"cmp"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/nodehealth"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/scheduler"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// nodeLoads returns the loads of the nodes that host or could host a replica of region. extra adds
// planned replicas that are not in the state yet.
func (s *clusterSnapshot) nodeLoads(region *storagepb.RegionRecord, extra observed.Counts) ([]scheduler.NodeLoad, error) {
	statuses, err := s.Tracker.Nodes(s.View, s.Now)
	if err != nil {
		return nil, err
	}
	count, err := s.loop.Placed.At(s.ctx, s.View)
	if err != nil {
		return nil, err
	}
	if s.incomingReservations == nil {
		if s.incomingReservations, err = observed.PendingReservations(s.View); err != nil {
			return nil, err
		}
	}
	incoming, err := s.incomingDemands()
	if err != nil {
		return nil, err
	}
	count.Add(s.incomingReservations)
	count.Add(extra)
	var nodes []scheduler.NodeLoad
	for _, status := range statuses {
		if r := heartbeat.RegistrationIn(heartbeat.EncodedNode(s.View, status.ID)); r.KeepsLeases || observed.ReplicaOn(region, uint64(status.ID)) != nil {
			load := count.Load(status)
			load.DiskUsed += incoming[uint64(status.ID)].bytes
			load.WCUs += incoming[uint64(status.ID)].wcus
			nodes = append(nodes, load)
		}
	}
	return nodes, nil
}

// reservedThroughputPerReplica returns the throughput that each replica of a region reserves.
func (s *clusterSnapshot) reservedThroughputPerReplica(region *storagepb.RegionRecord) (catalog.Throughput, error) {
	table := metasrv.RegionID(region.RegionId).Table()
	route, err := s.Route(table)
	return catalog.ThroughputIn(catalog.TableValue(s.View, table)).PerRegion(len(route.GetRegions())), err
}

// regionBytes returns the size of a region in bytes, as its leader reports it.
func regionBytes(c *observed.Cluster, region *storagepb.RegionRecord) uint64 {
	report, _ := c.Tracker.Region(observed.LeaderNode(region), metasrv.RegionID(region.GetRegionId()), metasrv.ReplicaID(region.GetLeaderReplicaId()))
	return report.Size
}

// chooseTarget returns the best node for a new replica of region. The caller sets only Leaves,
// Busy, Spared, Ceiling and LastCopy in request. extra counts planned replicas that are not in the
// state yet.
func (s *clusterSnapshot) chooseTarget(region *storagepb.RegionRecord, request scheduler.AddReplicaRequest, extra observed.Counts) (uint64, error) {
	nodes, err := s.nodeLoads(region, extra)
	if err != nil {
		return 0, err
	}
	s.loop.FillLoadForecasts(nodes)
	s.loop.AvoidPlannedStops(s.View, nodes)
	table := metasrv.RegionID(region.RegionId).Table()
	if request.Rules, err = s.Rules(table); err != nil {
		return 0, err
	}
	needs := s.regionDemand(region)
	request.Table, request.Rotation, request.Bytes, request.WCUs = map[metasrv.NodeID]int{}, region.RegionId, needs.bytes, needs.wcus
	for _, r := range region.Replicas {
		request.Have = append(request.Have, metasrv.NodeID(r.NodeId))
	}
	route, err := s.Route(table)
	if err != nil {
		return 0, err
	}
	each, err := s.reservedThroughputPerReplica(region)
	if err != nil {
		return 0, err
	}
	request.ReservedRCUs, request.ReservedWCUs = each.RCUs, each.WCUs
	request.Abilities, request.SharedStore = s.RequiredAbilities(region), s.SharedStore(region)
	if request.SharedStore != 0 {
		request.Bytes = 0
		nodes = slices.DeleteFunc(nodes, func(n scheduler.NodeLoad) bool { return s.Node(n.ID).Fault != "" || s.Tracker.IsStopping(n.ID) })
	}
	request.Shared = map[metasrv.NodeID]int{}
	stays := func(r *storagepb.ReplicaRecord) bool {
		return r.NodeId != uint64(request.Leaves) && slices.Contains(request.Have, metasrv.NodeID(r.NodeId))
	}
	for _, other := range route.GetRegions() {
		shared := slices.ContainsFunc(other.Replicas, stays)
		for _, r := range other.Replicas {
			request.Table[metasrv.NodeID(r.NodeId)]++
			if shared {
				request.Shared[metasrv.NodeID(r.NodeId)]++
			}
		}
	}
	chosen, err := scheduler.Policy{}.Add(nodes, request)
	return uint64(chosen.Node), err
}

// chooseNextLeader returns the best follower to take over region's leadership, or nil. The follower
// must be in sync, be on a live node, and not have failed a recent promotion.
func (s *clusterSnapshot) chooseNextLeader(region *storagepb.RegionRecord) *storagepb.ReplicaRecord {
	var eligible []*storagepb.ReplicaRecord
	for _, r := range region.Replicas {
		id := metasrv.NodeID(r.NodeId)
		switch {
		case r.ReplicaId == region.LeaderReplicaId, !r.InSync, s.HasStorageChanged(r), !s.Node(id).Live, s.faultOf(region, r) != "":
		case s.Tracker.InElectionBackoff(id, metasrv.ReplicaID(r.ReplicaId), s.Now), observed.IsMissing(s.ElectionCondition(region)(r)):
		default:
			eligible = append(eligible, r)
		}
	}
	if len(eligible) == 0 {
		return nil
	}
	return s.bestLeader(region, eligible)
}

// faultOf returns why no procedure should rely on r as the leader, or "". For the current leader,
// the first symptom counts, because the procedure then only waits. A slow leader is no obstacle.
func (s *clusterSnapshot) faultOf(region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) string {
	if r.ReplicaId == region.LeaderReplicaId {
		if f := s.Symptom(region, r); f.BlocksRequests() || f.Cause == nodehealth.CutOff {
			return f.String()
		}
	} else if f := s.Fault(region, r); f.BlocksRequests() || f.Suspect {
		return f.String()
	}
	return cmp.Or(s.Damage(r), s.WhyBlocked(r))
}

// bestLeader returns the best next leader of a region among eligible replicas. It uses
// scheduler.Elector, as failover does.
func (s *clusterSnapshot) bestLeader(region *storagepb.RegionRecord, eligible []*storagepb.ReplicaRecord) *storagepb.ReplicaRecord {
	if s.elector == nil {
		statuses, err := s.Nodes()
		if err != nil {
			return eligible[0]
		}
		placed, err := s.loop.Placed.At(s.ctx, s.View)
		if err != nil {
			return eligible[0]
		}
		s.elector = scheduler.NewElector(placed.Loads(statuses))
	}
	among := make([]metasrv.NodeID, len(eligible))
	for i, r := range eligible {
		among[i] = metasrv.NodeID(r.NodeId)
	}
	rules, _ := s.Rules(metasrv.RegionID(region.RegionId).Table()) // after an error, choose without rules
	// The elector returns -1 if all candidates have just become unresponsive. Falling back to
	// the first replica is safe, because the procedure's next step rechecks liveness.
	return eligible[max(0, s.elector.ChooseWithAbilities(s.RequiredAbilities(region), rules, observed.LeaderNode(region), among))]
}

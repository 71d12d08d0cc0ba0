package moves

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// arrivalReports is the number of heartbeats after which a node's load includes a finished copy.
const arrivalReports = 3

// demand is the disk space and the write rate that replicas need on a node.
type demand struct {
	bytes uint64
	wcus  float64
}

// demands maps a node id to the demand that its reports don't show yet.
type demands map[uint64]demand

// add adds the part of want that exceeds have.
func (m demands) add(node uint64, want, have demand) {
	m[node] = demand{m[node].bytes + want.bytes - min(want.bytes, have.bytes), m[node].wcus + max(0, want.wcus-have.wcus)}
}

// arrival is the copy of a region to a node.
type arrival struct{ region, node uint64 }

// arrivalLog remembers when each copy was last seen running. It is safe for concurrent use.
type arrivalLog struct {
	mu     sync.Mutex
	seenAt map[arrival]time.Time
}

// update records the running copies, and returns them with those that have just ended.
func (l *arrivalLog) update(running []*storagepb.ProcedureRecord, now time.Time, interval time.Duration) []arrival {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range running {
		if procedure.IsCopyingReplica(r) {
			l.seenAt[arrival{r.Spec.RegionId, r.Spec.TargetNodeId}] = now
		}
	}
	maps.DeleteFunc(l.seenAt, func(_ arrival, at time.Time) bool { return now.Sub(at) > arrivalReports*interval })
	return slices.Collect(maps.Keys(l.seenAt))
}

// demandOf returns what a replica reports. r may be nil.
func (s *clusterSnapshot) demandOf(region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) demand {
	node := metasrv.NodeID(r.GetNodeId())
	report, _ := s.Tracker.Region(node, metasrv.RegionID(region.GetRegionId()), metasrv.ReplicaID(r.GetReplicaId()))
	d := demand{bytes: report.Size}
	if report.WCUs > 0 {
		if status, _ := s.Tracker.Node(s.View, node, s.Now); status.Period > 0 {
			d.wcus = float64(report.WCUs) / status.Period.Seconds()
		}
	}
	return d
}

// regionDemand returns what a complete replica of region needs. region may be nil.
func (s *clusterSnapshot) regionDemand(region *storagepb.RegionRecord) demand {
	return s.demandOf(region, observed.Replica(region, region.GetLeaderReplicaId()))
}

// incomingDemands returns what copies, splits and merges will add to each node. Callers add the
// copies that they plan.
func (s *clusterSnapshot) incomingDemands() (demands, error) {
	if s.incoming != nil {
		return s.incoming, nil
	}
	running, err := runningProcedures(s.View)
	if err != nil {
		return nil, err
	}
	incoming := demands{}
	for _, a := range s.loop.arrivals.update(running, s.Now, s.Tracker.Config().Interval) {
		region, err := s.Region(metasrv.RegionID(a.region))
		if err != nil {
			return nil, err
		}
		incoming.add(a.node, s.regionDemand(region), s.demandOf(region, observed.ReplicaOn(region, a.node)))
	}
	for _, r := range running {
		if err := s.addRepartitionDemand(incoming, r.Spec.GetRepartition()); err != nil {
			return nil, err
		}
	}
	s.incoming = incoming
	return incoming, nil
}

// addRepartitionDemand adds the second copy of the rows that a split or a merge makes on the nodes
// of its sources. It counts the whole copy until the switch. rep may be nil.
func (s *clusterSnapshot) addRepartitionDemand(incoming demands, rep *storagepb.Repartition) error {
	if rep.GetKind() == storagepb.RepartitionKind_REPARTITION_KIND_TRUNCATE {
		return nil
	}
	for _, id := range rep.GetSourceRegionIds() {
		region, err := s.Region(metasrv.RegionID(id))
		if err != nil {
			return err
		}
		for _, r := range region.GetReplicas() {
			incoming.add(r.NodeId, s.regionDemand(region), demand{})
		}
	}
	return nil
}

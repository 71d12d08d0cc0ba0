package heartbeat

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/nodehealth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Suspects returns the health reports of this term, and the verdict on them.
func (t *Tracker) Suspects() *nodehealth.Registry { return t.suspects }

// recordHealth stores a health report. It ignores nodes without region leases.
func (s *Session) recordHealth(b heartbeatSummary, report *metasrvpb.HealthReport) {
	if report == nil || b.duplicate || !s.usesRegionLeases() {
		return
	}
	ns := s.stream.node
	ns.mu.Lock()
	writeLoad, diskFull := ns.load.rates.WCUs, ns.load.stat.GetDiskFull()
	ns.mu.Unlock()
	s.cfg.Tracker.suspects.RecordNode(s.NodeID(), nodehealth.Node{
		Addr: s.peer.GetAddr(), Incarnation: s.stream.incarnation, Stopping: b.stopping, WriteLoad: writeLoad, Report: report, ReportedAt: b.arrived,
		DiskFull: diskFull, Drained: s.record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_DRAINED,
	})
}

// isBeingReplaced reports whether c comes from a suspect whose region is being handed over. The
// change could remove its successor from the in-sync set.
func (s *Session) isBeingReplaced(c *metasrvpb.InSyncChange) bool {
	leader := nodehealth.Party{Node: s.NodeID(), Region: metasrv.RegionID(c.GetRegionId()), Replica: metasrv.ReplicaID(c.GetReplicaId())}
	if !s.cfg.Tracker.suspects.Verdict().Of(leader).Suspect {
		return false
	}
	ns := s.stream.node
	ns.mu.Lock()
	defer ns.mu.Unlock()
	_, withheld := ns.withheld[leader.Region]
	return withheld
}

package heartbeat

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	"github.com/metasrv/metasrv/heartbeat/internal/timing"
	"github.com/metasrv/metasrv/internal/nodehealth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// recordOutages stores how late a heartbeat is, and which peers the node doesn't reach. It ignores
// nodes without region leases.
func (s *Session) recordOutages(b nodes.HeartbeatSummary, req *metasrvpb.HeartbeatRequest) {
	if b.Duplicate || !s.usesRegionLeases() {
		return
	}
	t := s.cfg.Tracker
	a := nodehealth.Arrival{
		Incarnation: s.stream.Incarnation, At: b.Arrived, Delay: s.delayOf(b),
		Overloaded: req.GetHealth().GetOverloaded(), Unreachable: req.GetHealth().GetUnreachablePeers(),
	}
	if changes := req.GetInSyncChanges(); len(changes) > 0 {
		a.Dropped = map[metasrv.NodeID]bool{}
		for _, unreachable := range a.Unreachable[:min(len(a.Unreachable), nodehealth.MaxEntries)] {
			peer := metasrv.NodeID(unreachable.GetNodeId())
			a.Dropped[peer] = t.isLeftOut(peer, changes[:min(len(changes), maxInSyncChanges)])
		}
	}
	t.suspects.RecordArrival(s.NodeID(), a)
}

// delayOf returns how much later than expected a heartbeat has arrived, by no fault of this member.
func (s *Session) delayOf(b nodes.HeartbeatSummary) time.Duration {
	if s.started && s.respondedAt.IsZero() {
		return 0
	}
	t := s.cfg.Tracker
	since := b.Previous
	if s.respondedAt.After(since) { // a slow response holds up the next heartbeat
		since = s.respondedAt
	}
	expected := max(s.interval, t.cfg.Get().Interval)
	if since.IsZero() { // the node must find the new metasrv leader
		since = t.cfg.Started
		expected *= timing.ReconnectGraceHeartbeats
	}
	if b.Arrived.Sub(since) <= expected {
		return 0
	}
	return t.pauses.Elapsed(since, b.Arrived) - expected
}

// isLeftOut reports whether a node has a replica that one of the changes leaves out of its in-sync
// set.
func (t *Tracker) isLeftOut(node metasrv.NodeID, changes []*metasrvpb.InSyncChange) bool {
	ns := t.nodes.Get(node)
	if ns == nil {
		return false
	}
	ns.Lock()
	defer ns.Unlock()
	return slices.ContainsFunc(changes, func(c *metasrvpb.InSyncChange) bool {
		own := ns.Reports.Replicas.ForRegion(metasrv.RegionID(c.GetRegionId()))
		return len(own) > 0 && !slices.Contains(c.GetInSyncReplicaIds(), uint64(own[0].Replica))
	})
}

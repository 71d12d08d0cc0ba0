package heartbeat

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	"github.com/metasrv/metasrv/internal/nodehealth"
	"github.com/metasrv/metasrv/internal/statehash"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Suspects returns the health reports of this term, and the verdict on them.
func (t *Tracker) Suspects() *nodehealth.Registry { return t.suspects }

// recordHealth stores a health report. It ignores nodes without region leases, and the faults of
// blocked replicas.
func (s *Session) recordHealth(b nodes.HeartbeatSummary, report *metasrvpb.HealthReport) {
	if report == nil || b.Duplicate || !s.usesRegionLeases() {
		return
	}
	ns := s.stream.Node
	ns.Lock()
	writeLoad, diskFull := ns.Reports.Load.Rates.WCUs, ns.Reports.Load.Stat.GetDiskFull()
	blocked := ns.Reports.Blocked
	ns.Unlock()
	report.StorageFaults = slices.DeleteFunc(report.StorageFaults, func(f *metasrvpb.StorageFault) bool {
		_, isBlocked := blocked[metasrv.ReplicaID(f.GetReplicaId())]
		return isBlocked && f.GetReplicaId() != 0
	})
	s.cfg.Tracker.suspects.RecordNode(s.NodeID(), nodehealth.Node{
		Addr: s.peer.GetAddr(), Incarnation: s.stream.Incarnation, Stopping: b.Stopping, WriteLoad: writeLoad, Report: report, ReportedAt: b.Arrived,
		DiskFull: diskFull, Drained: s.record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_DRAINED,
		SharedStore: metasrv.StoreID(s.record.GetInfo().GetSharedStoreId()), Zone: s.record.GetInfo().GetLabels()["zone"],
	})
}

// isBeingReplaced reports whether c comes from a suspect whose region is being handed over. The
// change could remove its successor from the in-sync set.
func (s *Session) isBeingReplaced(c *metasrvpb.InSyncChange) bool {
	leader := nodehealth.Party{Node: s.NodeID(), Region: metasrv.RegionID(c.GetRegionId()), Replica: metasrv.ReplicaID(c.GetReplicaId())}
	if !s.cfg.Tracker.suspects.Verdict().Of(leader).Suspect {
		return false
	}
	ns := s.stream.Node
	ns.Lock()
	defer ns.Unlock()
	_, withheld := ns.Leases.WithheldUntil(leader.Region)
	return withheld
}

// maxHashes is the number of hashes that count in one heartbeat.
const maxHashes = 1000

// Hashes returns the hashes that replicas have reported in this term.
func (t *Tracker) Hashes() *statehash.Registry { return &t.hashes }

// LacksHashes reports whether the heartbeats of a node show that it doesn't know StartHash.
func (t *Tracker) LacksHashes(node metasrv.NodeID) (lacks bool) {
	t.nodes.Update(node, func(ns *nodes.State) { lacks = ns.LacksHashes })
	return lacks
}

// StartHash sends a StartHash to the node of a region leader, and returns the number of the entry.
func (t *Tracker) StartHash(ctx context.Context, node metasrv.NodeID, region metasrv.RegionID) (uint64, error) {
	switch result := t.hashStarts.Call(ctx, node, region, func() { t.wakeStream(node) }); {
	case result == nil:
		return 0, fmt.Errorf("node %d, which leads it, has not responded", node)
	case result.Error != "" || result.LogSequence == 0:
		return 0, fmt.Errorf("node %d can't start the hash: %s", node, cmp.Or(nodehealth.Printable(result.Error), "it names no log entry"))
	default:
		return result.LogSequence, nil
	}
}

// recordHashes stores a hash report. It ignores replicas that the node doesn't list.
func (s *Session) recordHashes(b nodes.HeartbeatSummary, report *metasrvpb.HashReport) {
	if b.Duplicate {
		return
	}
	for _, started := range report.GetStarted() {
		s.cfg.Tracker.hashStarts.Finish(s.NodeID(), started)
	}
	ns, finished, hashes := s.stream.Node, report.GetFinished(), map[metasrv.RegionID]statehash.Hash{}
	ns.Lock()
	ns.LacksHashes = report == nil
	for _, h := range finished[:min(len(finished), maxHashes)] {
		region, hash := metasrv.RegionID(h.RegionId), statehash.Hash{Replica: metasrv.ReplicaID(h.ReplicaId), Seq: h.LogSequence, Sum: h.Sum}
		if h.Error != "" {
			hash.Failure = new(nodehealth.Printable(h.Error))
		}
		if _, listed := ns.Reports.Replicas.Search(region, hash.Replica); listed && hash.Seq != 0 {
			hashes[region] = hash
		}
	}
	ns.Unlock()
	s.cfg.Tracker.hashes.Record(hashes, b.Arrived)
}

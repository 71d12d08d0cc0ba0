package nodes

import (
	"time"

	"github.com/metasrv/metasrv/heartbeat/internal/groups"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// HeartbeatSummary summarizes a heartbeat request with the fields needed for lease and group
// decisions.
type HeartbeatSummary struct {
	Arrived  time.Time
	Sequence uint64
	// Previous is when the node's previous heartbeat arrived, or zero for the first one in the
	// term.
	Previous time.Time
	// HasAllReplicas is true if, after this request, the tracker has the node's complete replica
	// list.
	HasAllReplicas bool
	// DigestMatches is true if the replica digest sent by the node equals the digest computed by
	// the tracker. It is also true for a full report without a digest from a node with region
	// leases.
	DigestMatches bool
	// HasDigest is true if the request carries a replica digest. NodeDigest is its value.
	HasDigest  bool
	NodeDigest uint64
	// DigestOnly is true if the request carries a digest but no replicas, and the tracker has no
	// replica list for the node yet.
	DigestOnly bool
	// Digest is computed from the replica reports that the tracker has stored for the node.
	Digest uint64
	// Duplicate is true if a request with this sequence number, or a higher one, has arrived
	// before.
	Duplicate bool
	// Stopping is true if a node with region leases has announced an orderly stop.
	Stopping bool
	// Group is the node's report about its group.
	Group groups.GroupReport
	// DroppedStat describes a stat that was discarded as implausible, or is "" if there is nothing
	// to log.
	DroppedStat string
}

// LeaseKind is the type of lease that a node needs in order to write. It affects liveness: a bare
// keepalive can't renew a lease, so it counts as a heartbeat only for NoLease.
type LeaseKind int

// The kinds of leases.
const (
	NoLease LeaseKind = iota
	RegionLeases
	GroupLease
)

// RecordBeat records the heartbeat req, which arrived on s at now. It retains req.NodeStat. It
// returns ErrStreamReplaced or ErrStaleIncarnation if s is not the node's current stream.
func (t *Table) RecordBeat(now time.Time, s *Stream, lease LeaseKind, req *metasrvpb.HeartbeatRequest) (HeartbeatSummary, error) {
	t.Counters.Beats.Add(1)
	t.Counters.Lines.Add(uint64(len(req.GetRegionStats())))
	ns := s.Node
	ns.Lock()
	defer ns.Unlock()
	if err := ns.checkStreamIsCurrent(s); err != nil {
		return HeartbeatSummary{}, err
	}
	previous := ns.Arrivals.LastBeat
	t.liveness.RecordHeartbeat(&ns.Arrivals, now, lease != NoLease)
	b := HeartbeatSummary{Arrived: now, Previous: previous, Sequence: req.GetSequence(), HasDigest: req.Digest != nil, NodeDigest: req.GetDigest()}
	if repeated := s.checkSequence(req.GetSequence(), &ns.Reports.Anomalies); repeated {
		b.Digest, b.Duplicate = ns.Reports.Digest, true
		return b, nil
	}
	s.probe.record(now, req, lease)
	leased := req.GetLeaseSequence()
	if leased >= b.Sequence {
		leased = 0 // the node can't hold that lease
	}
	ns.Leases.Acknowledge(leased, ns.Arrivals.LastBeat)
	b.Group = ns.Group.RecordReport(req)
	ns.Reports.RecordCapacity(req)
	ns.Reports.RecordProgram(s.ID, req)
	ns.RoundTrips = roundTripsOf(s.ID, req)
	// GreptimeDB-protocol nodes always send full reports.
	full := req.GetFullReport() || s.Legacy
	// A stream may begin without stats, even if the list is known. A later report covers that time.
	unlisted := b.HasDigest && b.NodeDigest != 0 && !full && len(req.GetRegionStats())+len(req.GetRemovedReplicas()) == 0
	b.DigestOnly = unlisted && len(ns.Reports.Replicas) == 0
	hasStats := !unlisted || req.GetNodeStat() != nil
	if hasStats {
		changed, wrong := ns.Reports.RecordStats(t.cfg.Config(), now, req, full)
		ns.Comparison.MarkReportsChanged(changed)
		if wrong != "" {
			t.Counters.Implausible.Add(1)
			if ns.Reports.MayLogImplausible(now) {
				b.DroppedStat = wrong
			}
		}
	}
	if reports.HasReport(req) {
		ns.Comparison.AddDirtyTables(ns.Reports.RecordUnlisted(req.GetUnlistedStats())...)
	}
	ns.Reports.RecordDetails(req, now, hasStats)
	ns.Comparison.RecordDisk(req, ns.Incarnation)
	b.Digest = ns.Reports.Digest
	b.DigestMatches = b.HasDigest && req.GetDigest() == ns.Reports.Digest || !b.HasDigest && full && lease == RegionLeases
	ns.mayWriteLeaseFree = req.GetLeaseFreeWrites() && (leased == 0 || !b.DigestMatches || !hasStats)
	b.Stopping = req.GetStopping() && lease == RegionLeases
	s.isFrontend = s.isFrontend || req.GetNode().GetRole() == metasrvpb.NodeRole_NODE_ROLE_FRONTEND
	if announced := b.Stopping || req.GetStopping() && s.isFrontend; !announced {
		ns.StoppingSince = time.Time{}
	} else if ns.StoppingSince.IsZero() {
		ns.StoppingSince = now
	}
	if b.HasDigest && !b.DigestMatches && !b.DigestOnly {
		t.Counters.Mismatches.Add(1)
	}
	b.HasAllReplicas = b.DigestMatches || full && !b.HasDigest
	if b.DigestMatches || b.DigestOnly || lease == GroupLease && reports.HasReport(req) {
		ns.Arrivals.RecordValidReport()
	}
	return b, nil
}

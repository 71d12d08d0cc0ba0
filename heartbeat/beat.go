package heartbeat

import (
	"cmp"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// heartbeatSummary summarizes a heartbeat request with the fields needed for lease and group
// decisions.
type heartbeatSummary struct {
	arrived  time.Time
	sequence uint64
	// hasAllReplicas is true if, after this request, the tracker has the node's complete replica
	// list.
	hasAllReplicas bool
	// digestMatches is true if the replica digest sent by the node equals the digest computed by
	// the tracker. It is also true for a full report without a digest from a node with region
	// leases.
	digestMatches bool
	// hasDigest is true if the request carries a replica digest. nodeDigest is its value.
	hasDigest  bool
	nodeDigest uint64
	// digestOnly is true if the request carries a digest but no replicas, and the tracker has no
	// replica list for the node yet.
	digestOnly bool
	// digest is computed from the replica reports that the tracker has stored for the node.
	digest uint64
	// duplicate is true if a request with this sequence number, or a higher one, has arrived
	// before.
	duplicate bool
	// stopping is true if a node with region leases has announced an orderly stop.
	stopping bool
	// group is the node's report about its group.
	group GroupReport
	// droppedStat describes a stat that was discarded as implausible, or is "" if there is nothing
	// to log.
	droppedStat string
}

// leaseKind is the type of lease that a node needs in order to write. It affects liveness: a bare
// keepalive can't renew a lease, so it counts as a heartbeat only for noLease.
type leaseKind int

const (
	noLease leaseKind = iota
	regionLeases
	groupLease
)

// hasReport reports whether req carries any node state, as opposed to being a bare keepalive.
func hasReport(req *metasrvpb.HeartbeatRequest) bool {
	return req.Group != nil || req.Digest != nil || req.NodeStat != nil || req.GetFullReport() || req.GetIsLeader()
}

// recordBeat records the heartbeat req, which arrived on s at now. It retains req.NodeStat. It
// returns ErrStreamReplaced or ErrStaleIncarnation if s is not the node's current stream.
func (rs *reportStore) recordBeat(now time.Time, s *stream, lease leaseKind, req *metasrvpb.HeartbeatRequest) (heartbeatSummary, error) {
	rs.counters.Beats.Add(1)
	rs.counters.Lines.Add(uint64(len(req.GetRegionStats())))
	ns := s.node
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if err := ns.checkStreamIsCurrent(s); err != nil {
		return heartbeatSummary{}, err
	}
	if !ns.arrivals.received || now.After(ns.arrivals.lastBeat) {
		ns.arrivals.lastBeat, ns.arrivals.received = now, true
	}
	rs.liveness.recordArrival(ns, now)
	if lease == noLease || ns.arrivals.lastValidBeat.IsZero() {
		ns.arrivals.lastValidBeat, ns.arrivals.reported = ns.arrivals.lastBeat, lease == noLease
	}
	b := heartbeatSummary{arrived: now, sequence: req.GetSequence(), hasDigest: req.Digest != nil, nodeDigest: req.GetDigest()}
	if repeated := s.checkSequence(req.GetSequence(), &ns.anomalies); repeated {
		b.digest, b.duplicate = ns.digest, true
		return b, nil
	}
	leased := req.GetLeaseSequence()
	if leased >= b.sequence {
		leased = 0 // the node can't hold that lease
	}
	ns.acknowledgeLease(leased)
	b.group = ns.group.recordReport(req)
	if req.GetNode() != nil || ns.load.computeWeight == 0 {
		ns.load.computeWeight = computeWeightOf(req.GetNode().GetCapacity())
		ns.load.filter.capacity = req.GetNode().GetCapacity()
	}
	// GreptimeDB-protocol nodes always send full reports.
	full := req.GetFullReport() || s.legacy
	// A stream may begin without stats, even if the list is known. A later report covers that time.
	unlisted := b.hasDigest && b.nodeDigest != 0 && !full && len(req.GetRegionStats())+len(req.GetRemovedReplicas()) == 0
	b.digestOnly = unlisted && len(ns.reports) == 0
	hasStats := !unlisted || req.GetNodeStat() != nil
	if hasStats {
		if wrong := ns.recordStats(rs.cfg.Config(), now, req, full); wrong != "" {
			rs.counters.Implausible.Add(1)
			if ns.load.filter.mayLog(now) {
				b.droppedStat = wrong
			}
		}
	}
	if hasReport(req) {
		ns.recordUnlisted(req.GetUnlistedStats())
	}
	ns.clock.record(req, now)
	ns.recordDisk(req)
	ns.recordFills(req.GetFills(), hasStats)
	ns.inventory.recordDescriptions(req, ns.reports)
	b.digest = ns.digest
	b.digestMatches = b.hasDigest && req.GetDigest() == ns.digest || !b.hasDigest && full && lease == regionLeases
	ns.inventory.mayWriteLeaseFree = req.GetLeaseFreeWrites() && (leased == 0 || !b.digestMatches || !hasStats)
	b.stopping = req.GetStopping() && lease == regionLeases
	s.isFrontend = s.isFrontend || req.GetNode().GetRole() == metasrvpb.NodeRole_NODE_ROLE_FRONTEND
	if announced := b.stopping || req.GetStopping() && s.isFrontend; !announced {
		ns.stoppingSince = time.Time{}
	} else if ns.stoppingSince.IsZero() {
		ns.stoppingSince = now
	}
	if b.hasDigest && !b.digestMatches && !b.digestOnly {
		rs.counters.Mismatches.Add(1)
	}
	b.hasAllReplicas = b.digestMatches || full && !b.hasDigest
	if b.digestMatches || b.digestOnly || lease == groupLease && hasReport(req) {
		ns.arrivals.lastValidBeat, ns.arrivals.reported = ns.arrivals.lastBeat, true
	}
	return b, nil
}

// recordStats stores the node and replica stats of req, and discards implausible values. It returns
// a description of one discarded value, or "".
func (ns *nodeState) recordStats(cfg Config, now time.Time, req *metasrvpb.HeartbeatRequest, full bool) (wrong string) {
	var elapsed time.Duration
	if !ns.load.lastReport.IsZero() {
		elapsed = now.Sub(ns.load.lastReport)
	}
	ns.load.lastReport = now
	ns.load.period, ns.load.periodEnd = cfg.reportPeriod(req.GetReportInterval(), ns.load.periodEnd, elapsed, &ns.anomalies)
	wrong = ns.load.filter.sanitize(req, cmp.Or(ns.load.period, cfg.Interval), ns.load.stat, ns.reports, now)
	if stat := req.GetNodeStat(); stat != nil {
		ns.load.stat = stat
		ns.load.rates = Rates{
			RCUs: perSecond(stat.Rcus, ns.load.period), WCUs: perSecond(stat.Wcus, ns.load.period), CCUs: perSecond(stat.Ccus, ns.load.period),
		}
		reads := ns.load.computeWeight.readLoad(stat.Rcus, stat.Ccus)
		ns.load.readLoad = perSecond(reads, ns.load.period)
		if elapsed > 0 {
			ns.load.served.add(reads, stat.Wcus, Rates{RCUs: ns.load.readLoad, WCUs: ns.load.rates.WCUs})
		}
	}
	ns.recordSchemaErrors(req.GetRegionStats(), full)
	var d reportDelta
	if full {
		ns.reports, d = ns.reports.applyFull(req.GetRegionStats(), ns.load.computeWeight)
	} else {
		ns.reports, d = ns.reports.applyIncremental(req.GetRegionStats(), req.GetRemovedReplicas(), ns.load.computeWeight)
	}
	ns.recordRecentLoad(req, full, elapsed, cmp.Or(ns.load.period, cfg.Interval))
	ns.digest += d.digest
	if !ns.compareAll {
		ns.addDirtyTables(d.tables...)
	}
	return wrong
}

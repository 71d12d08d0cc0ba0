package heartbeat

import (
	"cmp"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// beat has the parts of a request that matter for leases and groups.
type beat struct {
	arrived  time.Time
	sequence uint64
	// complete is true if the tracker knows all replicas that the node had when it sent the
	// request.
	complete bool
	// digestMatches is true if the node's digest equals the digest of the tracker's reports.
	digestMatches bool
	// hasDigest is true if the request has a digest, which is in nodeDigest.
	hasDigest  bool
	nodeDigest uint64
	// digestOnly is true if the request has only a digest, and that this metasrv leader has no list
	// of the node's replicas.
	digestOnly bool
	// digest is the digest of the tracker's reports.
	digest uint64
	// duplicate is true if a request with this sequence number, or a higher one, has arrived
	// before.
	duplicate bool
	// group is the node's report about its group.
	group GroupReport
	// implausible describes a dropped value that should be logged, or is "".
	implausible string
}

// leaseKind says under which leases a node writes. A heartbeat without a report gets no lease, so
// it counts as silence for all kinds but noLease.
type leaseKind int

const (
	noLease leaseKind = iota
	regionLeases
	groupLease
)

// hasReport reports whether a heartbeat says more than that its node is alive.
func hasReport(req *metasrvpb.HeartbeatRequest) bool {
	return req.Group != nil || req.Digest != nil || req.NodeStat != nil || req.GetFullReport() || req.GetIsLeader()
}

// observe records a heartbeat that arrived on a stream at now. The tracker keeps the request's
// NodeStat. observe returns ErrStreamReplaced or ErrStaleIncarnation if the stream is not the
// node's current one.
func (rs *reportStore) observe(now time.Time, s *stream, lease leaseKind, req *metasrvpb.HeartbeatRequest) (beat, error) {
	rs.counters.Beats.Add(1)
	rs.counters.Lines.Add(uint64(len(req.GetRegionStats())))
	ns := s.node
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if err := ns.checkStream(s); err != nil {
		return beat{}, err
	}
	if !ns.arrivals.received || now.After(ns.arrivals.lastBeat) {
		ns.arrivals.lastBeat, ns.arrivals.received = now, true
	}
	rs.liveness.recordArrival(ns, now)
	if lease == noLease || ns.arrivals.lastValidBeat.IsZero() {
		ns.arrivals.lastValidBeat = ns.arrivals.lastBeat
	}
	b := beat{arrived: now, sequence: req.GetSequence(), hasDigest: req.Digest != nil, nodeDigest: req.GetDigest()}
	if repeated := s.checkSequence(req.GetSequence(), &ns.anomalies); repeated {
		b.digest, b.duplicate = ns.digest, true
		return b, nil
	}
	ns.replaceLease(req.GetLeaseSequence())
	b.group = ns.group.record(req)
	if req.GetNode() != nil || ns.load.computeWeight == 0 {
		ns.load.computeWeight = computeWeightOf(req.GetNode().GetCapacity())
		ns.load.filter.capacity = req.GetNode().GetCapacity()
	}
	// The GreptimeDB protocol has only full lists.
	full := req.GetFullReport() || s.legacy
	b.digestOnly = b.hasDigest && b.nodeDigest != 0 && !full && len(ns.reports)+len(req.GetRegionStats()) == 0
	if !b.digestOnly || req.GetNodeStat() != nil {
		if wrong := ns.recordStats(rs.cfg.initial, now, req, full); wrong != "" {
			rs.counters.Implausible.Add(1)
			if ns.load.filter.mayLog(now) {
				b.implausible = wrong
			}
		}
	}
	ns.inventory.record(req, ns.reports)
	b.digest = ns.digest
	b.digestMatches = b.hasDigest && req.GetDigest() == ns.digest
	if b.hasDigest && !b.digestMatches && !b.digestOnly {
		rs.counters.Mismatches.Add(1)
	}
	b.complete = b.digestMatches || full && !b.hasDigest
	if b.digestMatches || b.digestOnly || lease == groupLease && hasReport(req) {
		ns.arrivals.lastValidBeat = ns.arrivals.lastBeat
	}
	return b, nil
}

// recordStats records the statistics in a heartbeat, without the implausible ones. It returns a
// description of one implausible value, or "".
func (ns *nodeState) recordStats(cfg Config, now time.Time, req *metasrvpb.HeartbeatRequest, full bool) (wrong string) {
	var elapsed time.Duration
	if !ns.load.lastReport.IsZero() {
		elapsed = now.Sub(ns.load.lastReport)
	}
	ns.load.lastReport = now
	ns.load.period, ns.load.periodEnd = cfg.period(req.GetReportInterval(), ns.load.periodEnd, elapsed, &ns.anomalies)
	wrong = ns.load.filter.clean(req, cmp.Or(ns.load.period, cfg.Interval), ns.load.stat, ns.reports, now)
	if stat := req.GetNodeStat(); stat != nil {
		ns.load.stat = stat
		ns.load.rates = Rates{
			RCUs: perSecond(stat.Rcus, ns.load.period), WCUs: perSecond(stat.Wcus, ns.load.period), CCUs: perSecond(stat.Ccus, ns.load.period),
		}
		reads := ns.load.computeWeight.readLoad(stat.Rcus, stat.Ccus)
		ns.load.reads = perSecond(reads, ns.load.period)
		if elapsed > 0 {
			ns.load.served.add(reads, stat.Wcus, Rates{RCUs: ns.load.reads, WCUs: ns.load.rates.WCUs})
		}
	}
	var d delta
	if full {
		ns.reports, d = ns.reports.replace(req.GetRegionStats(), ns.load.computeWeight)
	} else {
		ns.reports, d = ns.reports.update(req.GetRegionStats(), req.GetRemovedReplicas(), ns.load.computeWeight)
	}
	ns.digest += d.digest
	if !ns.compareAll {
		ns.addDirty(d.tables...)
	}
	return wrong
}

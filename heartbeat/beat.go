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
	// complete says that the tracker knows all replicas that the node had when it sent the request.
	complete bool
	// agreed says that the node's digest equals the digest of the tracker's reports.
	agreed bool
	// digested says that the request has a digest. said is that digest.
	digested bool
	said     uint64
	// unlisted says that the request has only a digest, and that this metasrv leader has no list of
	// the node's replicas.
	unlisted bool
	// digest is the digest of the tracker's reports.
	digest uint64
	// repeated says that a request with this sequence number, or a higher one, has arrived before.
	repeated bool
	// group is the node's report about its group.
	group GroupReport
	// implausible names a figure that was dropped, if a log line about it is due.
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
// node's present one.
func (rs *reportStore) observe(now time.Time, s *stream, lease leaseKind, req *metasrvpb.HeartbeatRequest) (beat, error) {
	rs.counters.Beats.Add(1)
	rs.counters.Lines.Add(uint64(len(req.GetRegionStats())))
	h := s.node
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.counts(s); err != nil {
		return beat{}, err
	}
	if !h.arrivals.beaten || now.After(h.arrivals.lastBeat) {
		h.arrivals.lastBeat, h.arrivals.beaten = now, true
	}
	rs.liveness.note(h, now)
	if lease == noLease || h.arrivals.leasable.IsZero() {
		h.arrivals.leasable = h.arrivals.lastBeat
	}
	b := beat{arrived: now, sequence: req.GetSequence(), digested: req.Digest != nil, said: req.GetDigest()}
	if repeated := s.number(req.GetSequence(), &h.anomalies); repeated {
		b.digest, b.repeated = h.digest, true
		return b, nil
	}
	h.replaceLease(req.GetLeaseSequence())
	b.group = h.group.take(req)
	if req.GetNode() != nil || h.load.readLoad == 0 {
		h.load.readLoad = readLoadOf(req.GetNode().GetCapacity())
		h.load.screen.capacity = req.GetNode().GetCapacity()
	}
	// The early public protocol has only full lists.
	full := req.GetFullReport() || s.legacy
	b.unlisted = b.digested && b.said != 0 && !full && len(h.reports)+len(req.GetRegionStats()) == 0
	if !b.unlisted || req.GetNodeStat() != nil {
		if wrong := h.report(rs.cfg.initial, now, req, full); wrong != "" {
			rs.counters.Implausible.Add(1)
			if h.load.screen.mayLog(now) {
				b.implausible = wrong
			}
		}
	}
	h.inventory.take(req, h.reports)
	b.digest = h.digest
	b.agreed = b.digested && req.GetDigest() == h.digest
	if b.digested && !b.agreed && !b.unlisted {
		rs.counters.Mismatches.Add(1)
	}
	b.complete = b.agreed || full && !b.digested
	if b.agreed || b.unlisted || lease == groupLease && hasReport(req) {
		h.arrivals.leasable = h.arrivals.lastBeat
	}
	return b, nil
}

// report records the statistics in a heartbeat, without the implausible ones. It returns one of
// those in words, or "".
func (h *heard) report(cfg Config, now time.Time, req *metasrvpb.HeartbeatRequest, full bool) (wrong string) {
	var elapsed time.Duration
	if !h.load.lastReport.IsZero() {
		elapsed = now.Sub(h.load.lastReport)
	}
	h.load.lastReport = now
	h.load.period, h.load.periodEnd = cfg.period(req.GetReportInterval(), h.load.periodEnd, elapsed, &h.anomalies)
	wrong = h.load.screen.clean(req, cmp.Or(h.load.period, cfg.Interval), h.load.stat, h.reports, now)
	if stat := req.GetNodeStat(); stat != nil {
		h.load.stat = stat
		h.load.rates = Rates{
			RCUs: perSecond(stat.Rcus, h.load.period), WCUs: perSecond(stat.Wcus, h.load.period), CCUs: perSecond(stat.Ccus, h.load.period),
		}
		reads := h.load.readLoad.of(stat.Rcus, stat.Ccus)
		h.load.reads = perSecond(reads, h.load.period)
		if elapsed > 0 {
			h.load.served.add(reads, stat.Wcus, Rates{RCUs: h.load.reads, WCUs: h.load.rates.WCUs})
		}
	}
	var d delta
	if full {
		h.reports, d = h.reports.replace(req.GetRegionStats(), h.load.readLoad)
	} else {
		h.reports, d = h.reports.update(req.GetRegionStats(), req.GetRemovedReplicas(), h.load.readLoad)
	}
	h.digest += d.digest
	if !h.everything {
		h.addDirty(d.tables...)
	}
	return wrong
}

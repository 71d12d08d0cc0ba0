package client

import (
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// reportAckTracker tracks which usage reports metasrv has acknowledged. It keeps report intervals
// free of gaps and overlaps, so that each count is in exactly one acknowledged heartbeat. Counts
// lost on a broken stream are added to the next heartbeat.
//
// The client can't tell a lost response from a lost request, so metasrv may receive an interval
// twice.
type reportAckTracker struct {
	// units is HeartbeatConfig.Units. It may be nil.
	units *UnitCounter
	// intervalStart is the start of the next report interval, which is the end of the last interval
	// sent on this stream. Like deliveredEnd, it is a Unix time in milliseconds.
	intervalStart uint64
	// deliveredEnd is the end of the last interval that metasrv confirmed.
	deliveredEnd uint64
	// carriedOver holds undelivered counts, which are added to the next report.
	carriedOver usageCounts
	// replies has the instruction replies for the next heartbeat.
	replies []*metasrvpb.InstructionReply
	// inFlight holds the unanswered heartbeats, oldest first.
	inFlight []sentHeartbeat
}

type sentHeartbeat struct {
	sequence uint64
	// intervalEnd is the end of the report interval, 0 for a heartbeat without a report.
	intervalEnd uint64
	counts      usageCounts
	replies     []*metasrvpb.InstructionReply
}

// usageCounts holds the capacity units consumed in one report interval, for the node and per
// replica.
type usageCounts struct {
	node    capacityUnits
	regions map[replicaKey]capacityUnits
}

type capacityUnits struct {
	rcus, wcus, ccus uint64
	// queries is the number of queries in progress. It is a gauge, so it is never carried over to a
	// later report.
	queries uint32
}

func (c capacityUnits) plus(d capacityUnits) capacityUnits {
	return capacityUnits{c.rcus + d.rcus, c.wcus + d.wcus, c.ccus + d.ccus, c.queries + d.queries}
}

type replicaKey struct{ region, replica uint64 }

func replicaKeyOf(s *metasrvpb.RegionStat) replicaKey {
	return replicaKey{s.GetRegionId(), s.GetReplicaId()}
}

// add adds the counts of d to c.
func (c *usageCounts) add(d usageCounts) {
	c.node = c.node.plus(d.node)
	for key, units := range d.regions {
		if c.regions == nil {
			c.regions = map[replicaKey]capacityUnits{}
		}
		c.regions[key] = c.regions[key].plus(units)
	}
}

// reset clears l and starts the first report interval at now.
func (l *reportAckTracker) reset(now uint64) {
	*l = reportAckTracker{intervalStart: now, deliveredEnd: now}
}

// fillNodeStat sets the report interval and NodeStat in request. It returns the usage counts of the
// node and its replicas, including counts carried over from earlier reports.
func (l *reportAckTracker) fillNodeStat(request *metasrvpb.HeartbeatRequest, report HeartbeatReport, now uint64) usageCounts {
	now = max(now, l.intervalStart)
	total := usageCountsOf(report)
	total.add(l.carriedOver)
	l.carriedOver = usageCounts{}
	if now == l.intervalStart {
		// metasrv can't compute a rate over an interval of zero length, so defer the counts to the
		// next report.
		l.carriedOver, total = total, usageCounts{}
	} else {
		total.add(l.units.drainCounts())
	}
	request.ReportInterval = &metasrvpb.TimeInterval{StartTimestampMillis: l.intervalStart, EndTimestampMillis: now}
	request.NodeStat = &metasrvpb.NodeStat{}
	if report.NodeStat != nil {
		request.NodeStat = proto.CloneOf(report.NodeStat)
	}
	request.NodeStat.Rcus, request.NodeStat.Wcus, request.NodeStat.Ccus = total.node.rcus, total.node.wcus, total.node.ccus
	request.NodeStat.Queries += total.node.queries
	l.intervalStart = now
	return total
}

// carryOverCounts adds the counts of an unsent report to the next report.
func (l *reportAckTracker) carryOverCounts(report HeartbeatReport) {
	l.carriedOver.add(usageCountsOf(report))
}

// recordSent records request as in flight, and attaches the pending instruction replies to it.
func (l *reportAckTracker) recordSent(request *metasrvpb.HeartbeatRequest) {
	request.InstructionReplies, l.replies = l.replies, nil
	l.inFlight = append(l.inFlight, sentHeartbeat{
		sequence:    request.GetSequence(),
		intervalEnd: request.GetReportInterval().GetEndTimestampMillis(),
		counts: usageCountsOf(HeartbeatReport{
			NodeStat: request.GetNodeStat(), RegionStats: request.GetRegionStats(),
		}),
		replies: request.GetInstructionReplies(),
	})
}

// recordDelivered marks all heartbeats up to and including sequence as received by metasrv.
func (l *reportAckTracker) recordDelivered(sequence uint64) {
	for len(l.inFlight) > 0 && l.inFlight[0].sequence <= sequence {
		l.deliveredEnd = max(l.deliveredEnd, l.inFlight[0].intervalEnd)
		l.inFlight = l.inFlight[1:]
	}
}

// requeueInFlight treats all unanswered heartbeats as lost, and requeues their counts and replies.
func (l *reportAckTracker) requeueInFlight() {
	var replies []*metasrvpb.InstructionReply
	for _, b := range l.inFlight {
		l.carriedOver.add(b.counts)
		replies = append(replies, b.replies...)
	}
	l.replies = append(replies, l.replies...)
	l.inFlight = nil
	l.intervalStart = l.deliveredEnd
}

// usageCountsOf extracts the usage counters from report, omitting idle replicas.
func usageCountsOf(report HeartbeatReport) usageCounts {
	node := report.NodeStat
	c := usageCounts{node: capacityUnits{rcus: node.GetRcus(), wcus: node.GetWcus(), ccus: node.GetCcus()}}
	for _, s := range report.RegionStats {
		units := capacityUnits{rcus: s.GetRcus(), wcus: s.GetWcus(), ccus: s.GetCcus()}
		if units == (capacityUnits{}) {
			continue
		}
		if c.regions == nil {
			c.regions = make(map[replicaKey]capacityUnits)
		}
		c.regions[replicaKeyOf(s)] = c.regions[replicaKeyOf(s)].plus(units)
	}
	return c
}

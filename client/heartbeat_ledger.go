package client

import (
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ledger tracks which usage reports metasrv has acknowledged. It keeps report intervals free of
// gaps and overlaps, so that each count is in exactly one acknowledged heartbeat. Counts lost on a
// broken stream are added to the next heartbeat.
//
// A lost response looks like a lost request, so its interval is reported twice.
type ledger struct {
	// units is HeartbeatConfig.Units. It may be nil.
	units *UnitCounter
	// start is the start of the next report interval. It is the end of the last interval sent on
	// this stream. All times in ledger are in milliseconds.
	start uint64
	// deliveredEnd is the end of the last interval that metasrv confirmed.
	deliveredEnd uint64
	// carried holds undelivered counts, which are added to the next report.
	carried counts
	// replies has the instruction replies for the next heartbeat.
	replies []*metasrvpb.InstructionReply
	// inFlight holds the unanswered heartbeats, oldest first.
	inFlight []sentBeat
}

type sentBeat struct {
	sequence uint64
	// end is the end of the report interval, 0 for a heartbeat without a report.
	end     uint64
	counts  counts
	replies []*metasrvpb.InstructionReply
}

// counts holds the capacity units consumed in one report interval, for the node and per replica.
type counts struct {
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

func keyOf(s *metasrvpb.RegionStat) replicaKey {
	return replicaKey{s.GetRegionId(), s.GetReplicaId()}
}

// add adds the counts of d to c.
func (c *counts) add(d counts) {
	c.node = c.node.plus(d.node)
	for key, units := range d.regions {
		if c.regions == nil {
			c.regions = map[replicaKey]capacityUnits{}
		}
		c.regions[key] = c.regions[key].plus(units)
	}
}

// reset clears l and starts the first report interval at now.
func (l *ledger) reset(now uint64) {
	*l = ledger{start: now, deliveredEnd: now}
}

// report sets the report interval and NodeStat in request. It returns the usage counts of the node
// and its replicas, including counts carried over from earlier reports.
func (l *ledger) report(request *metasrvpb.HeartbeatRequest, report HeartbeatReport, now uint64) counts {
	now = max(now, l.start)
	total := countsOf(report)
	total.add(l.carried)
	l.carried = counts{}
	if now == l.start {
		// Carry the counts over to the next report, because an empty interval has no rate.
		l.carried, total = total, counts{}
	} else {
		total.add(l.units.take())
	}
	request.ReportInterval = &metasrvpb.TimeInterval{StartTimestampMillis: l.start, EndTimestampMillis: now}
	request.NodeStat = &metasrvpb.NodeStat{}
	if report.NodeStat != nil {
		request.NodeStat = proto.CloneOf(report.NodeStat)
	}
	request.NodeStat.Rcus, request.NodeStat.Wcus, request.NodeStat.Ccus = total.node.rcus, total.node.wcus, total.node.ccus
	request.NodeStat.Queries += total.node.queries
	l.start = now
	return total
}

// postpone carries report's counts over to the next report, whose interval will cover both.
func (l *ledger) postpone(report HeartbeatReport) { l.carried.add(countsOf(report)) }

// sent records request as in flight, and attaches the pending instruction replies to it.
func (l *ledger) sent(request *metasrvpb.HeartbeatRequest) {
	request.InstructionReplies, l.replies = l.replies, nil
	l.inFlight = append(l.inFlight, sentBeat{
		sequence: request.GetSequence(),
		end:      request.GetReportInterval().GetEndTimestampMillis(),
		counts: countsOf(HeartbeatReport{
			NodeStat: request.GetNodeStat(), RegionStats: request.GetRegionStats(),
		}),
		replies: request.GetInstructionReplies(),
	})
}

// delivered marks all heartbeats up to and including sequence as received by metasrv.
func (l *ledger) delivered(sequence uint64) {
	for len(l.inFlight) > 0 && l.inFlight[0].sequence <= sequence {
		l.deliveredEnd = max(l.deliveredEnd, l.inFlight[0].end)
		l.inFlight = l.inFlight[1:]
	}
}

// streamEnded treats all unanswered heartbeats as lost, and requeues their counts and replies.
func (l *ledger) streamEnded() {
	var replies []*metasrvpb.InstructionReply
	for _, b := range l.inFlight {
		l.carried.add(b.counts)
		replies = append(replies, b.replies...)
	}
	l.replies = append(replies, l.replies...)
	l.inFlight = nil
	l.start = l.deliveredEnd
}

// countsOf extracts the usage counters from report, omitting idle replicas.
func countsOf(report HeartbeatReport) counts {
	node := report.NodeStat
	c := counts{node: capacityUnits{rcus: node.GetRcus(), wcus: node.GetWcus(), ccus: node.GetCcus()}}
	for _, s := range report.RegionStats {
		units := capacityUnits{rcus: s.GetRcus(), wcus: s.GetWcus(), ccus: s.GetCcus()}
		if units == (capacityUnits{}) {
			continue
		}
		if c.regions == nil {
			c.regions = make(map[replicaKey]capacityUnits)
		}
		c.regions[keyOf(s)] = c.regions[keyOf(s)].plus(units)
	}
	return c
}

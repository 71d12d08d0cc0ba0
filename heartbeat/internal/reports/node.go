package reports

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/timing"
	"github.com/metasrv/metasrv/heartbeat/succession"
	"github.com/metasrv/metasrv/internal/nodehealth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Node has the latest reports of one node. It is not safe for concurrent use.
type Node struct {
	// Replicas has the replicas that the node lists, and Digest is the sum of their hashes: see
	// package digest.
	Replicas List
	Digest   uint64
	// reportCursor is the index of the last lookup. It speeds up sequential lookups.
	reportCursor int
	// Unlisted has the replicas that the node can't serve.
	Unlisted List
	// Damaged has the unlisted replicas with a RegionStat.damage.
	Damaged map[metasrv.ReplicaID]DamagedReplica
	// Program is what the process runs, and Blocked has the replicas whose logs it can't apply.
	Program nodehealth.Program
	Blocked nodehealth.BlockedReplicas
	// Copies is nil unless copies to the node run, wait or fail, or its log is full.
	Copies *nodehealth.Copies
	// Stranded has the replicas that can't leave a damaged storage engine.
	Stranded []*metasrvpb.StrandedReplica
	// Fills has the FillReports of the latest heartbeat, by replica.
	Fills map[metasrv.ReplicaID]*metasrvpb.FillReport
	// SchemaErrors says why replicas can't store a schema.
	SchemaErrors map[metasrv.RegionID]string
	// reportsLogs is true if the process must report its logs, because it writes without a lease.
	reportsLogs bool
	// DataVersions has the supported and the stored data versions.
	DataVersions DataVersions

	Anomalies Anomalies
	Load      Load
	clock     clockOffset
	inventory inventory
}

// BeginProcess discards the reports of the node's previous process.
func (n *Node) BeginProcess() {
	n.Load.lastReport, n.Load.periodEnd, n.Load.Period = time.Time{}, 0, 0
	n.Load.Stat, n.Load.Rates = nil, Rates{}
	n.DataVersions = DataVersions{}
	n.Replicas, n.Digest = nil, 0
	n.Unlisted, n.Damaged, n.Fills = nil, nil, nil
	n.Program = nodehealth.Program{}
	n.Blocked = nil
	n.Copies = nil
	n.Stranded = nil
	n.clock, n.inventory = clockOffset{}, inventory{}
}

// RecordCapacity stores the capacity that req declares.
func (n *Node) RecordCapacity(req *metasrvpb.HeartbeatRequest) {
	if req.GetNode() != nil || n.Load.computeWeight == 0 {
		n.Load.computeWeight = computeWeightOf(req.GetNode().GetCapacity())
		n.Load.filter.capacity = req.GetNode().GetCapacity()
	}
}

// HasReport reports whether req carries any node state, as opposed to being a bare keepalive.
func HasReport(req *metasrvpb.HeartbeatRequest) bool {
	return req.Group != nil || req.Digest != nil || req.NodeStat != nil || req.GetFullReport() || req.GetIsLeader()
}

// RecordStats stores the node and replica stats of req, and discards implausible values. It returns
// the tables whose replicas have changed, and a description of one discarded value, or "".
func (n *Node) RecordStats(cfg timing.Config, now time.Time, req *metasrvpb.HeartbeatRequest, full bool) (changed []metasrv.TableID, wrong string) {
	var elapsed time.Duration
	if !n.Load.lastReport.IsZero() {
		elapsed = now.Sub(n.Load.lastReport)
	}
	n.Load.lastReport = now
	n.Load.Period, n.Load.periodEnd = reportPeriod(cfg, req.GetReportInterval(), n.Load.periodEnd, elapsed, &n.Anomalies)
	wrong = n.Load.filter.sanitize(req, cmp.Or(n.Load.Period, cfg.Interval), n.Load.Stat, n.Replicas, now)
	if stat := req.GetNodeStat(); stat != nil {
		n.Load.Stat = stat
		n.Load.Rates = Rates{
			RCUs: perSecond(stat.Rcus, n.Load.Period), WCUs: perSecond(stat.Wcus, n.Load.Period), CCUs: perSecond(stat.Ccus, n.Load.Period),
		}
		reads := n.Load.computeWeight.readLoad(stat.Rcus, stat.Ccus)
		n.Load.ReadLoad = perSecond(reads, n.Load.Period)
		if elapsed > 0 {
			n.Load.served.add(reads, stat.Wcus, Rates{RCUs: n.Load.ReadLoad, WCUs: n.Load.Rates.WCUs})
		}
	}
	n.recordSchemaErrors(req.GetRegionStats(), full)
	var d reportDelta
	if full {
		n.Replicas, d = n.Replicas.applyFull(req.GetRegionStats(), n.Load.computeWeight)
	} else {
		n.Replicas, d = n.Replicas.applyIncremental(req.GetRegionStats(), req.GetRemovedReplicas(), n.Load.computeWeight)
	}
	n.recordRecentLoad(req, full, elapsed, cmp.Or(n.Load.Period, cfg.Interval))
	n.Digest += d.digest
	return d.tables, wrong
}

// RecordUnlisted replaces the node's unlisted replicas, and returns the tables in which they have
// changed.
func (n *Node) RecordUnlisted(stats []*metasrvpb.RegionStat) (changed []metasrv.TableID) {
	n.recordDamage(stats)
	before := n.Unlisted
	n.Unlisted = nil
	for _, s := range stats {
		n.Unlisted = append(n.Unlisted, FromStat(s))
	}
	if slices.Equal(before, Sorted(n.Unlisted)) {
		return nil
	}
	var table metasrv.TableID
	for _, r := range slices.Concat(before, n.Unlisted) {
		if r.Region.Table() == table {
			continue
		}
		if table = r.Region.Table(); !slices.Equal(before.ForTable(table), n.Unlisted.ForTable(table)) {
			changed = append(changed, table)
		}
	}
	return changed
}

// DamagedReplica is a replica whose node can't read or trust its data.
type DamagedReplica struct {
	Node   metasrv.NodeID
	Region metasrv.RegionID
	Cause  string
}

// recordDamage replaces the node's damaged replicas.
func (n *Node) recordDamage(unlisted []*metasrvpb.RegionStat) {
	n.Damaged = nil
	for _, s := range unlisted {
		if s.GetDamage() == "" {
			continue
		}
		if n.Damaged == nil {
			n.Damaged = map[metasrv.ReplicaID]DamagedReplica{}
		}
		n.Damaged[metasrv.ReplicaID(s.ReplicaId)] = DamagedReplica{Region: metasrv.RegionID(s.RegionId), Cause: nodehealth.Printable(s.Damage)}
	}
}

// recordFills replaces the node's fill reports. They count only together with the reports of their
// sources, so a heartbeat without stats leaves none.
func (n *Node) recordFills(fills []*metasrvpb.FillReport, hasStats bool) {
	if n.Fills = nil; len(fills) == 0 || !hasStats {
		return
	}
	n.Fills = make(map[metasrv.ReplicaID]*metasrvpb.FillReport, len(fills))
	for _, f := range fills {
		n.Fills[metasrv.ReplicaID(f.GetReplicaId())] = f
	}
}

// recordSchemaErrors keeps the schema_error of the reported replicas.
func (n *Node) recordSchemaErrors(stats []*metasrvpb.RegionStat, full bool) {
	if full {
		n.SchemaErrors = nil
	}
	for _, s := range stats {
		region := metasrv.RegionID(s.GetRegionId())
		if delete(n.SchemaErrors, region); s.GetSchemaError() == "" || len(n.SchemaErrors) >= MaxInstructionFailures {
			continue
		}
		if n.SchemaErrors == nil {
			n.SchemaErrors = map[metasrv.RegionID]string{}
		}
		n.SchemaErrors[region] = TruncateFailureMessage(s.GetSchemaError())
	}
}

// RecordDetails stores the clock, the fills and the table descriptions of req. The stats of req
// must be recorded first.
func (n *Node) RecordDetails(req *metasrvpb.HeartbeatRequest, now time.Time, hasStats bool) {
	n.DataVersions.record(req)
	n.clock.record(req, now)
	n.reportsLogs = req.GetLeaseFreeWrites()
	n.recordFills(req.GetFills(), hasStats)
	n.inventory.recordDescriptions(req, n.Replicas)
}

// Lookup returns the report of a replica, or false if there is none.
func (n *Node) Lookup(region metasrv.RegionID, replica metasrv.ReplicaID) (RegionReport, bool) {
	// Try the report after the previous hit first, because list RPCs look up a node's replicas in
	// order.
	if next := n.reportCursor + 1; next < len(n.Replicas) && n.Replicas[next].Region == region && n.Replicas[next].Replica == replica {
		n.reportCursor = next
		return n.Replicas[next], true
	}
	i := n.Replicas.find(region, replica)
	if i < 0 {
		return RegionReport{}, false
	}
	n.reportCursor = i
	return n.Replicas[i], true
}

// LogPosition returns the last reported log position of the given replica.
func (n *Node) LogPosition(replica metasrv.ReplicaID) succession.LogPosition {
	for _, r := range n.Replicas {
		if r.Replica == replica {
			return r.Log()
		}
	}
	return succession.LogPosition{}
}

// ProgressOf converts r for comparison with a succession.Watermark.
func (n *Node) ProgressOf(r RegionReport) succession.Progress {
	return succession.Progress{Epoch: r.LeaderEpoch, Leads: r.Leads(), Log: r.Log(), HasRows: r.Rows > 0, ReportsLog: n.reportsLogs}
}

const (
	// MaxInstructionFailures is the number of failed instructions that are remembered for one node.
	MaxInstructionFailures = 1024
	// MaxFailureMessageBytes is the length at which the error message of a failed instruction is
	// truncated.
	MaxFailureMessageBytes = 200
)

// TruncateFailureMessage cuts text after MaxFailureMessageBytes.
func TruncateFailureMessage(text string) string {
	if len(text) <= MaxFailureMessageBytes {
		return text
	}
	return strings.ToValidUTF8(text[:MaxFailureMessageBytes], "") + "…"
}

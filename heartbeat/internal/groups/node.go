package groups

import (
	"cmp"
	"time"

	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	"github.com/metasrv/metasrv/heartbeat/succession"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// GroupReport is the latest report of a node about its group.
type GroupReport struct {
	// Leads is true if the node reports itself as the writer. Nodes of the GreptimeDB protocol do
	// so without an election.
	Leads bool
	// Epoch and Version are the latest group epoch and version that the node has seen, or 0 if it
	// hasn't reported any.
	Epoch, Version uint64
	// LogEpoch and LogSequence are the position of the last entry in the node's log.
	LogEpoch, LogSequence uint64
	// Followers are the followers that a writer reports. They are shared and must not be modified.
	Followers []*metasrvpb.ReplicaStat
}

// Log returns the position of the last entry in the node's log.
func (r GroupReport) Log() succession.LogPosition {
	return succession.LogPosition{Epoch: r.LogEpoch, Sequence: r.LogSequence}
}

// progress converts r for comparison with a succession.Watermark. A zero log position is taken to
// mean that the node has no rows.
func (r GroupReport) progress() succession.Progress {
	return succession.Progress{Epoch: r.Epoch, Leads: r.Leads, Log: r.Log(), HasRows: r.Log() != succession.LogPosition{}}
}

// Node is the state of a node as a member of its group. The node's mutex guards it.
type Node struct {
	GroupReport
	// Reported is true if the current process has sent a report.
	Reported bool
	// agreedEpoch is the last epoch in which the node's current process reported an up-to-date
	// group version.
	agreedEpoch uint64
	// withholdCount counts the Withhold calls not yet matched by Resume.
	withholdCount int
	// These fields count proposals to change the in-sync set. inFlightChanges have not returned
	// yet, and unknownOutcomes have returned without a known outcome. resolvedOutcomes is the part
	// of unknownOutcomes that can't take effect any more.
	inFlightChanges, unknownOutcomes, resolvedOutcomes int
	// Changed is true if the group has changed since the node was last told about it.
	Changed bool
	// Watermark is the node's log position before it restarted, or nil. RolledBack is true if the
	// log has been rolled back behind that position.
	Watermark  *succession.Watermark
	RolledBack bool
	// NotWritingSince is when the elected writer was first seen not acting as writer. It is zero if
	// the node is writing, or is not the writer.
	NotWritingSince time.Time
}

// RecordReport stores and returns the group report in req.
func (g *Node) RecordReport(req *metasrvpb.HeartbeatRequest) GroupReport {
	if !reports.HasReport(req) {
		return GroupReport{}
	}
	reported := req.GetGroup()
	g.Reported = true
	g.GroupReport = GroupReport{
		Leads: req.GetIsLeader(), Epoch: reported.GetEpoch(), Version: reported.GetVersion(),
		LogEpoch: reported.GetLogEpoch(), LogSequence: reported.GetLogSequence(), Followers: req.GetReplicaStats(),
	}
	if g.RolledBack = g.Watermark != nil && g.Watermark.DetectRollback(g.progress()); !g.RolledBack {
		g.Watermark = nil
	}
	return g.GroupReport
}

// BeginProcess clears the report after the node has restarted, and saves its log position as a
// watermark. The counters of withheld leases and proposals are kept.
func (g *Node) BeginProcess() {
	g.Watermark = g.ReachedWatermark()
	g.GroupReport, g.Reported, g.agreedEpoch = GroupReport{}, false, 0
}

// ReachedWatermark returns the watermark, raised to the latest report, or nil.
func (g *Node) ReachedWatermark() *succession.Watermark {
	if g.Log() == (succession.LogPosition{}) {
		return g.Watermark
	}
	w := *cmp.Or(g.Watermark, &succession.Watermark{})
	w.Raise(g.progress())
	return &w
}

// UpdateFromRecord updates the watermark and NotWritingSince from the group's stored record.
func (g *Node) UpdateFromRecord(record *storagepb.GroupRecord, node uint64, now time.Time) {
	m := registry.MemberOf(record, node)
	mayReturn := m != nil && m.CompleteStorageGeneration != nil || record.WriterNodeId == node && record.WriterStorageGeneration != nil
	if !m.GetInSync() && !mayReturn {
		g.Watermark, g.RolledBack = nil, false // an out-of-sync node must catch up from the writer anyway
	}
	if g.Watermark != nil && registry.IsGivenUp(*g.Watermark, record.RecoveredEpoch) {
		g.Watermark, g.RolledBack = nil, false
	}
	switch {
	case !registry.IsWriter(record, node) || g.Leads && g.Epoch == record.Epoch:
		g.NotWritingSince = time.Time{}
	case g.NotWritingSince.IsZero():
		g.NotWritingSince = now
	}
}

// IsRolledBackIn reports whether the node's log is rolled back, and no election in record has
// accepted that loss.
func (g *Node) IsRolledBackIn(record *storagepb.GroupRecord) bool {
	return g.RolledBack && !registry.IsGivenUp(*g.Watermark, record.RecoveredEpoch)
}

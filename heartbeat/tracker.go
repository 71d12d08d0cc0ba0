package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/nodehealth"
	"github.com/metasrv/metasrv/internal/statehash"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Tracker holds the latest reports and the leases of all nodes, on the metasrv leader. Each term
// starts with an empty Tracker. It is safe for concurrent use. Times passed to its methods must
// come from a monotonic clock.
//
// Tracker is a facade: each method delegates to one component.
type Tracker struct {
	term uint64

	// Each component may refer to the components above it. None refers to the Tracker.
	cfg         termConfig
	pacer       pacer
	pauses      pauseDetector
	nodes       nodeTable
	records     recordCache
	liveness    failureDetector
	leases      leaseManager
	reconciler  reconciler
	reports     reportStore
	replicas    replicaMonitor
	load        loadMeter
	failures    failureLog
	suspects    *nodehealth.Registry
	inventories inventoryCollector
	status      statusReader
	addresses   addressBook
	stops       stopList
	registrar   registrar
	copyLimits  copyLimitStore
	keySamples  keySamples
	hashes      statehash.Registry
	hashStarts  statehash.Starts
	storeTasks  storeTasks
	warnings    warningSummary
}

// NewTracker returns an empty Tracker for a leadership term that began at now. The lease durations
// in cfg must reflect all commands committed before the term.
func NewTracker(cfg Config, term uint64, now time.Time) (*Tracker, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	t := &Tracker{term: term, cfg: termConfig{initial: cfg.effective(), started: now}}
	t.cfg.set(cfg)
	t.pacer = pacer{cfg: &t.cfg, interval: t.cfg.initial.Interval, leasedInterval: t.cfg.initial.Interval, calmSince: now, settleTime: minSettleTime}
	t.pauses = pauseDetector{pacer: &t.pacer, resumedAt: now}
	t.warnings.byMessage = map[string]*repeatedWarning{}
	t.nodes = nodeTable{cfg: &t.cfg, byID: map[metasrv.NodeID]*nodeState{}}
	t.liveness = failureDetector{cfg: &t.cfg, pauses: &t.pauses, nodes: &t.nodes}
	t.leases = leaseManager{cfg: &t.cfg, nodes: &t.nodes, liveness: &t.liveness}
	t.reconciler = reconciler{cfg: &t.cfg, records: &t.records}
	t.reports = reportStore{cfg: &t.cfg, nodes: &t.nodes, liveness: &t.liveness}
	t.replicas = replicaMonitor{cfg: &t.cfg, pauses: &t.pauses, nodes: &t.nodes, liveness: &t.liveness}
	t.load = loadMeter{nodes: &t.nodes}
	t.failures = failureLog{nodes: &t.nodes}
	t.suspects = nodehealth.NewRegistry(now, func() time.Duration { return t.cfg.get().Interval })
	t.inventories = inventoryCollector{nodes: &t.nodes, liveness: &t.liveness}
	t.status = statusReader{
		cfg: &t.cfg, pauses: &t.pauses, nodes: &t.nodes, records: &t.records, liveness: &t.liveness, leases: &t.leases,
		failures: &t.failures, suspects: t.suspects,
	}
	t.addresses = addressBook{cfg: &t.cfg, nodes: &t.nodes, records: &t.records, liveness: &t.liveness}
	t.registrar = registrar{nodes: &t.nodes, records: &t.records, liveness: &t.liveness}
	t.SetCounters(&Counters{})
	return t, nil
}

// SetCounters makes the tracker record its metrics in c, so that they accumulate across terms. It
// must be called before any other method.
func (t *Tracker) SetCounters(c *Counters) { t.reports.counters, t.reconciler.counters = c, c }

// Term returns the raft term for which the tracker was created.
func (t *Tracker) Term() uint64 { return t.term }

// Config returns the current configuration. While leases are extended, it has the longer lease and
// timeouts, and the longest interval that a node may be using.
func (t *Tracker) Config() Config { return t.cfg.Config() }

// SetLease sets the duration of all leases granted after it returns. longest is the maximum
// duration of any outstanding lease, and defaults to lease if it is 0. The wait for leases of
// previous metasrv leaders is not affected.
func (t *Tracker) SetLease(lease, longest time.Duration) {
	t.SetLeases(Config{Lease: lease, Longest: longest})
}

// SetLeases is like SetLease, but also sets the extended lease and its bound. It ignores the other
// fields of cfg. The durations must be committed.
func (t *Tracker) SetLeases(cfg Config) { t.cfg.SetLeases(cfg) }

// Pace reports whether the metasrv leader keeps up with the heartbeats, and how it slows them down.
func (t *Tracker) Pace() Pace { return t.pacer.Pace() }

// SetLeaderChangeTime sets how long the next metasrv leader may need to renew all leases. If that
// is more than half a lease, Pace asks for an extended lease even while this leader keeps up.
func (t *Tracker) SetLeaderChangeTime(d time.Duration) { t.pacer.SetLeaderChangeTime(d) }

// InheritedLeaseExpiry returns the time by which all leases granted by previous metasrv leaders
// have expired.
func (t *Tracker) InheritedLeaseExpiry() time.Time { return t.cfg.InheritedLeaseExpiry() }

// FirstReportDeadline returns the time by which every running node should have reported to this
// metasrv leader. By then, leases from previous leaders have also expired, unless they were longer
// than Config.Lease.
func (t *Tracker) FirstReportDeadline() time.Time { return t.cfg.FirstReportDeadline() }

// Tick feeds the pause detector, which treats a long gap between calls as a stall of this process.
// It also updates Pace. After the first call, it must be called every TickInterval.
func (t *Tracker) Tick() { t.TickWithReadDelay(0) }

// TickWithReadDelay is Tick for a server in which heartbeats currently wait for readDelay before
// they reach their Session.
func (t *Tracker) TickWithReadDelay(readDelay time.Duration) {
	now := time.Now()
	t.pacer.tick(now, t.pauses.Tick(), readDelay)
	t.warnings.flush(now)
}

// FailedNodes returns the datanodes that have been silent for longer than a lease, and whose leases
// have all expired. This includes leases from previous metasrv leaders. next is the earliest time
// at which another node could fail, or zero.
//
// It considers the datanodes that have replicas or have sent a heartbeat in this term, even if they
// don't use leases.
func (t *Tracker) FailedNodes(now time.Time) (failed []metasrv.NodeID, next time.Time) {
	return t.liveness.FailedNodes(now)
}

// HasFailed reports whether the given node has been silent for longer than a lease, and all its
// leases have expired.
func (t *Tracker) HasFailed(node metasrv.NodeID, now time.Time) bool {
	return t.liveness.HasFailed(node, now)
}

// Silence returns the time since the node's last valid report, or since the start of the term if it
// has sent no heartbeat. Pauses of this process don't count. s must have been obtained with the
// same value of now.
func (t *Tracker) Silence(s NodeStatus, now time.Time) time.Duration {
	return t.liveness.Silence(s, now)
}

// WithholdLease excludes region from the node's future leases, until a matching call of
// Tracker.ResumeRegionLease. It returns the expiry time of the region's last lease, on this
// member's monotonic clock. No other replica may be elected before then.
//
// To replace a region leader, withhold the lease, wait until the returned time, and propose the
// election. Call Tracker.ResumeRegionLease once the election is applied on this member, or has
// definitely failed.
func (t *Tracker) WithholdLease(node metasrv.NodeID, region metasrv.RegionID) time.Time {
	return t.leases.WithholdLease(node, region)
}

// WithheldLeaseExpiry returns the expiry time of the last lease that covers a region blocked by
// Tracker.WithholdLease. The time moves earlier if the node acknowledges a shorter lease.
func (t *Tracker) WithheldLeaseExpiry(node metasrv.NodeID, region metasrv.RegionID) time.Time {
	return t.leases.WithheldLeaseExpiry(node, region)
}

// ResumeRegionLease lets the node renew its lease for region again, undoing one
// Tracker.WithholdLease call. The region's election must already be applied on this member,
// because the next lease is decided from the local state.
func (t *Tracker) ResumeRegionLease(node metasrv.NodeID, region metasrv.RegionID) {
	t.leases.ResumeRegionLease(node, region)
}

// WithheldRegionCount returns the number of regions whose lease renewal is blocked by
// Tracker.WithholdLease.
func (t *Tracker) WithheldRegionCount() int { return t.leases.WithheldRegionCount() }

// WithholdWriterLease blocks lease renewal for a group's writer until ResumeWriterLease is called.
// It returns the expiry time of the node's last lease.
func (t *Tracker) WithholdWriterLease(node metasrv.NodeID) time.Time {
	return t.leases.WithholdWriterLease(node)
}

// ResumeWriterLease undoes one WithholdWriterLease call. The election's result must already be
// applied on this member, because the next lease is decided from the local state.
func (t *Tracker) ResumeWriterLease(node metasrv.NodeID) { t.leases.ResumeWriterLease(node) }

// LeaseEnd returns the time by which all of the node's leases have expired, on this member's
// monotonic clock. Leases from previous metasrv leaders count until the node acknowledges a newer
// lease.
func (t *Tracker) LeaseEnd(node metasrv.NodeID) time.Time { return t.leases.LeaseEnd(node) }

// AllLeasesFitCurrentDuration reports whether all outstanding leases expire within the current
// lease duration. After the duration is reduced, this shows that a future metasrv leader needn't
// wait for the old duration.
func (t *Tracker) AllLeasesFitCurrentDuration() bool { return t.leases.AllLeasesFitCurrentDuration() }

// LongestRemainingLease returns the shortest lease duration that covers all outstanding leases from
// now on. LeaseWithMargin of the result is the time until the last of them expires.
func (t *Tracker) LongestRemainingLease() time.Duration { return t.leases.LongestRemainingLease() }

// BlockingLease returns the lease that must expire before region can get a new leader. It returns
// false if the lease has expired, or if no leader change is pending. A change is pending if the
// node is silent, or if lease renewal for region is blocked.
func (t *Tracker) BlockingLease(node metasrv.NodeID, region metasrv.RegionID, now time.Time) (LeaseWait, bool) {
	return t.leases.BlockingLease(node, region, now)
}

// WithheldRegions returns the node's regions whose lease renewal is blocked for a leader change.
// silent is true if the node has stopped sending heartbeats, so that any of its regions may be
// waiting for the lease to expire.
func (t *Tracker) WithheldRegions(node metasrv.NodeID, now time.Time) (withheld []metasrv.RegionID, silent bool) {
	return t.leases.WithheldRegions(node, now)
}

// BlockingLeases returns the unexpired leases that delay a region leader change, at most one per
// node, sorted by node. A silent node's lease is always included. A live node's lease is included
// only if the remaining delay exceeds DownAfter.
func (t *Tracker) BlockingLeases(now time.Time) []LeaseWait { return t.leases.BlockingLeases(now) }

// Region returns the node's latest report of the given replica, or false if there is none.
func (t *Tracker) Region(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) (RegionReport, bool) {
	return t.reports.Region(node, region, replica)
}

// AppendRegions appends the latest reports of a node to dst, sorted by region, and returns the
// result.
func (t *Tracker) AppendRegions(dst []RegionReport, node metasrv.NodeID) []RegionReport {
	return t.reports.AppendRegions(dst, node)
}

// HasReplica reports whether the node's current process has confirmed the given replica in this
// term, either by reporting it or by a matching digest. Its log must not have shrunk.
func (t *Tracker) HasReplica(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) bool {
	return t.reports.HasReplica(node, region, replica)
}

// Anomalies returns the counts of irregular heartbeats, summed over all nodes.
func (t *Tracker) Anomalies() Anomalies { return t.reports.Anomalies() }

// MissingReplicas returns the leaders and in-sync replicas that are missing from their nodes. Lost,
// damaged and rolled-back replicas are included immediately, and others after one lease duration.
// Nodes that have sent no heartbeat in this term are skipped.
func (t *Tracker) MissingReplicas() []NodeAbsence { return t.replicas.MissingReplicas() }

// MissingOrUnopenedReplicas is like Tracker.MissingReplicas, but also includes replicas that a node
// has not opened since its first report, or has failed to open. These are listed immediately. Other
// replicas are listed after one lease duration, even while the metasrv leader is behind.
func (t *Tracker) MissingOrUnopenedReplicas() []NodeAbsence {
	return t.replicas.MissingOrUnopenedReplicas()
}

// PendingPromotions returns the regions whose elected leaders have not started leading. It skips
// failed nodes, because they receive no instructions.
func (t *Tracker) PendingPromotions() []PendingPromotion { return t.replicas.PendingPromotions() }

// PendingHandovers returns the regions with a leadership handover in progress, whose old leader
// replica is still reported by its node.
func (t *Tracker) PendingHandovers() []metasrv.RegionID { return t.replicas.PendingHandovers() }

// TakeNodeUnits returns and resets the capacity units that each datanode has served since the last
// call. It skips datanodes without a new report. A process's first report is not counted, because
// it may cover an earlier period.
func (t *Tracker) TakeNodeUnits() []NodeUnits { return t.load.TakeNodeUnits() }

// TakeRegionUnits appends the capacity units served by each of the node's replicas to dst, sorted
// by region, and resets the counters. A replica's first report is not counted. It appends nothing
// unless the node's last report is newer than the given time.
func (t *Tracker) TakeRegionUnits(dst []RegionUnits, node metasrv.NodeID, since time.Time) []RegionUnits {
	return t.load.TakeRegionUnits(dst, node, since)
}

// SampleRegions returns the load of each given region since the last call. regions must be sorted.
// A region has rates only if the previous call included it too. SampleRegions and TakeRegionUnits
// don't affect each other.
//
// A region's read rate is the sum over its replicas, and its write rate is their maximum.
func (t *Tracker) SampleRegions(regions []metasrv.RegionID) []RegionRates {
	return t.load.SampleRegions(regions)
}

// NoteFailure records that an instruction failed on node, and starts a backoff period in which the
// scheduler prefers other nodes. It returns the end of the period, and whether this call started
// it.
func (t *Tracker) NoteFailure(node metasrv.NodeID, why string, now time.Time) (until time.Time, began bool) {
	return t.failures.NoteFailure(node, why, now)
}

// NoteFailedCreation records that a node failed to create a replica.
func (t *Tracker) NoteFailedCreation(node metasrv.NodeID, now time.Time) {
	t.failures.NoteFailedCreation(node, now)
}

// RecordUnreachable records that a caller could not reach a node, although the node sends
// heartbeats. The record is only shown to operators. The node isn't avoided, because the caller's
// own network may be at fault.
func (t *Tracker) RecordUnreachable(node metasrv.NodeID, now time.Time) {
	t.failures.RecordUnreachable(node, now)
}

// RecordFailedPromotion records that an elected replica failed to start leading, which starts its
// election backoff. See Tracker.InElectionBackoff.
func (t *Tracker) RecordFailedPromotion(node metasrv.NodeID, replica metasrv.ReplicaID, now time.Time) {
	t.failures.RecordFailedPromotion(node, replica, now)
}

// InElectionBackoff reports whether the replica is in election backoff, because it failed to start
// leading within the last minute. The backoff ends early if the replica's log grows, because new
// rows can repair a rolled-back replica.
func (t *Tracker) InElectionBackoff(node metasrv.NodeID, replica metasrv.ReplicaID, now time.Time) bool {
	return t.failures.InElectionBackoff(node, replica, now)
}

// InstructionTimeout returns how long node may take to execute an instruction. The node may be
// merely slow, so base is doubled for each recent failure whose backoff has ended.
func (t *Tracker) InstructionTimeout(node metasrv.NodeID, base time.Duration, now time.Time) time.Duration {
	return t.failures.InstructionTimeout(node, base, now)
}

// LastInstructionError returns the error message of the node's last failed instruction for replica,
// or "".
func (t *Tracker) LastInstructionError(node metasrv.NodeID, replica metasrv.ReplicaID) string {
	return t.failures.LastInstructionError(node, replica)
}

// RepeatedInstructionError returns the error message of an instruction for replica that has failed
// at least twice on node, or "".
func (t *Tracker) RepeatedInstructionError(node metasrv.NodeID, region metasrv.RegionID, replica metasrv.ReplicaID) string {
	return t.failures.RepeatedInstructionError(node, region, replica)
}

// Inventory returns the tables for which node reports replicas. It returns false if the node's
// current process has not listed its replicas yet.
func (t *Tracker) Inventory(node metasrv.NodeID, now time.Time) (Inventory, bool) {
	return t.inventories.Inventory(node, now)
}

// InventorySummaries returns a summary for each node that has sent its replica list. It omits nodes
// that flag their list as incomplete.
func (t *Tracker) InventorySummaries() map[metasrv.NodeID]InventorySummary {
	return t.inventories.InventorySummaries()
}

// Table returns the node's replica reports and description for table. It returns false if process
// is not the node's current incarnation.
func (t *Tracker) Table(node metasrv.NodeID, process metasrv.Incarnation, table metasrv.TableID) (TableReport, bool) {
	return t.inventories.Table(node, process, table)
}

// RequestTableDescription asks a node to describe a table, in the next heartbeat response. It does
// nothing if the description has already arrived. If definition is true, it also asks for the
// table's definition.
func (t *Tracker) RequestTableDescription(node metasrv.NodeID, table metasrv.TableID, definition bool) {
	t.inventories.RequestTableDescription(node, table, definition)
}

// KeepDescriptions keeps the table descriptions for which needed returns true, and discards the
// rest.
func (t *Tracker) KeepDescriptions(needed func(metasrv.TableID) bool) {
	t.inventories.KeepDescriptions(needed)
}

// Nodes returns the status of all nodes registered in v, sorted by id.
func (t *Tracker) Nodes(v state.View, now time.Time) ([]NodeStatus, error) {
	return t.status.Nodes(v, now)
}

// Node returns the status of the node with the given id, or ErrNodeNotFound.
func (t *Tracker) Node(v state.View, id metasrv.NodeID, now time.Time) (NodeStatus, error) {
	return t.status.Node(v, id, now)
}

// GroupView returns the current status of g and its members. It leaves the fields Known and Paused
// for the caller to set.
func (t *Tracker) GroupView(v state.View, g *storagepb.GroupRecord, now time.Time) (GroupView, error) {
	return t.status.GroupView(v, g, now)
}

// NodesWithUnannouncedAddress returns the records of nodes whose addresses may not have been
// propagated to their regions yet. The records must not be modified.
func (t *Tracker) NodesWithUnannouncedAddress(v state.View) ([]*storagepb.NodeRecord, error) {
	return t.addresses.NodesWithUnannouncedAddress(v)
}

// SharedAddress returns an address that several live datanodes advertise, and two of these nodes.
// It returns "" if there is none. Registration rejects duplicate addresses, but concurrent
// registrations can slip through.
func (t *Tracker) SharedAddress(v state.View, now time.Time) (addr string, nodes []metasrv.NodeID) {
	return t.addresses.SharedAddress(v, now)
}

// WrongAddresses returns the datanodes whose addresses were recently reported to reach a different
// node, sorted by id.
func (t *Tracker) WrongAddresses(v state.View, now time.Time) (reports []WrongAddress) {
	return t.addresses.WrongAddresses(v, now)
}

// IsNodeQuotaHalfUsed reports whether the registrations have reached half of MaxNodes or
// MaxNodeBytes.
func (t *Tracker) IsNodeQuotaHalfUsed(v state.View, now time.Time) bool {
	return t.registrar.IsNodeQuotaHalfUsed(v, now)
}

// ExpiredRegistrations returns the nodes whose registrations can be garbage-collected, because they
// have sent no heartbeat for the given duration in this term. The result fits into one ForgetNodes
// command. exclude must return true for nodes that have replicas or are about to get some.
func (t *Tracker) ExpiredRegistrations(v state.View, now time.Time, silence time.Duration, exclude func(metasrv.NodeID) bool) ([]*storagepb.SilentNode, error) {
	return t.registrar.ExpiredRegistrations(v, now, silence, exclude)
}

// BlockSilentNodes rejects new streams from the given nodes until Tracker.UnblockNodes is called.
// It skips nodes that have become active again, and returns the blocked nodes. This keeps a node
// from reconnecting and getting replicas while its registration is being deleted.
func (t *Tracker) BlockSilentNodes(nodes []*storagepb.SilentNode, now time.Time, silence time.Duration) []*storagepb.SilentNode {
	return t.registrar.BlockSilentNodes(nodes, now, silence)
}

// UnblockNodes undoes Tracker.BlockSilentNodes, so that the given nodes can connect again. The
// ForgetNodes command for them must already be applied on this member.
func (t *Tracker) UnblockNodes(nodes []*storagepb.SilentNode) { t.registrar.UnblockNodes(nodes) }

// Forget discards the in-memory state of the given nodes, except those still registered in v.
func (t *Tracker) Forget(v state.View, nodes []*storagepb.SilentNode) { t.registrar.Forget(v, nodes) }

// SetCopyRateLimits sets how many bytes per second each node may send to fill new replicas. The
// second argument is the default for nodes not in byNode, and 0 means unlimited. The limits replace
// all earlier ones, and are sent with the next heartbeat response. byNode is copied.
func (t *Tracker) SetCopyRateLimits(byNode map[metasrv.NodeID]uint64, others uint64) {
	t.copyLimits.SetCopyRateLimits(byNode, others)
}

// CopyLimit returns the node's bandwidth limit for copying replicas, in bytes per second, or 0 if
// it is unlimited.
func (t *Tracker) CopyLimit(node metasrv.NodeID) uint64 { return t.copyLimits.CopyLimit(node) }

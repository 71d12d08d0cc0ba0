package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/admission"
	"github.com/metasrv/metasrv/heartbeat/internal/groups"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	"github.com/metasrv/metasrv/heartbeat/internal/reconcile"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	"github.com/metasrv/metasrv/heartbeat/internal/timing"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Config holds the heartbeat interval, the lease duration and the liveness timeouts.
type Config = timing.Config

// Pace describes whether the metasrv leader keeps up with the heartbeats.
type Pace = timing.Pace

// Slots is a semaphore that limits how many goroutines process heartbeats concurrently. After a
// process pause or a leader change, thousands become runnable at once. Without a limit they would
// starve raft's goroutines, and cost the member its leadership. Waiters of the same priority are
// served in order.
//
// A goroutine that holds a slot must not block, except on mutexes that guard pure computation. A
// nil Slots imposes no limit.
type Slots = timing.Slots

// TickInterval is the interval at which Tracker.Tick must be called.
const TickInterval = timing.TickInterval

// DefaultConfig returns the default configuration.
func DefaultConfig() Config { return timing.DefaultConfig() }

// LeaseWithMargin returns the given lease duration plus a margin for clock drift. metasrv treats a
// lease as valid for this long after the heartbeat's arrival.
func LeaseWithMargin(lease time.Duration) time.Duration { return timing.LeaseWithMargin(lease) }

// NewSlots returns a semaphore with max(1, n) slots.
func NewSlots(n int) *Slots { return timing.NewSlots(n) }

// DefaultSlots returns the number of processors minus one, and at least one.
func DefaultSlots() int { return timing.DefaultSlots() }

// TableReport is what a node has reported about one table.
type TableReport = reports.TableReport

// Units holds counts of read and write capacity units. CPU load is converted to read units: see
// computeWeight.
type Units = reports.Units

// RegionUnits has the capacity units that one replica of a region has served.
type RegionUnits = reports.RegionUnits

// NodeUnits has the capacity units that a datanode has served. Like Units, it includes compute
// units as read units.
type NodeUnits = reports.NodeUnits

// Rates holds the read, write and compute capacity units per second, over the last report interval.
type Rates = reports.Rates

// DamagedReplica is a replica whose node can't read or trust its data.
type DamagedReplica = reports.DamagedReplica

// Anomalies counts irregular heartbeats. The counters only rise.
type Anomalies = reports.Anomalies

// RecentLoad is the load of a replica in the last minutes. It is for display.
type RecentLoad = reports.RecentLoad

// RegionReport is a node's latest report about one replica. It omits the table name and attrs to
// stay small, because the metasrv leader may hold a million reports.
type RegionReport = reports.RegionReport

// RegionRates has the capacity units per second that a region has served.
type RegionRates = reports.RegionRates

// ReadLoad combines the read and compute unit rates of a node with capacity c into one load. The
// result is in read units per second, like NodeStatus.ReadLoad.
func ReadLoad(c *metasrvpb.Capacity, rcus, ccus float64) float64 {
	return reports.ReadLoad(c, rcus, ccus)
}

// PeerHash returns the non-zero 16-bit hash of a replica id. RegionReport.Peers stores the sum of
// these hashes, because a list of ids would take too much memory.
func PeerHash(replica metasrv.ReplicaID) uint16 { return reports.PeerHash(replica) }

// GroupReport is the latest report of a node about its group.
type GroupReport = groups.GroupReport

// GroupPlan is the decision whether to elect a new writer for a group, and which node.
type GroupPlan = groups.GroupPlan

// GroupRemedy is advice for an operator, and the command that goes with it. It may be empty.
type GroupRemedy = groups.GroupRemedy

// GroupMember is the metasrv leader's view of one node in a datanode group.
type GroupMember = groups.GroupMember

// GroupView is a group as the metasrv leader sees it at one moment.
type GroupView = groups.GroupView

// NodeAbsence describes a replica that is missing from its node, and for how long.
type NodeAbsence = reconcile.NodeAbsence

// PendingPromotion is a region whose elected leader has not started leading, although its node is
// live and has the replica.
type PendingPromotion = reconcile.PendingPromotion

// ReportLookup returns the current report of a replica, and whether there is one.
type ReportLookup = reconcile.ReportLookup

// EvidenceRules are Rules under which a replaced replica is dropped only while datanodes report its
// rows elsewhere (rule 30). The state can't prove that, because disks may have been rolled back.
type EvidenceRules = reconcile.EvidenceRules

// ForkRules are EvidenceRules whose drops name the forks of their regions.
type ForkRules = reconcile.ForkRules

// LastCopy describes a replaced replica that is kept. Region is 0 for none.
type LastCopy = reconcile.LastCopy

// Placement is the assignment of a replica to a node in the replicated state.
type Placement = reconcile.Placement

// Rules defines which replicas belong on which node, and which instructions follow from a node's
// report. Package router implements it. Its methods are pure, and don't retain their arguments.
type Rules = reconcile.Rules

// Reporter describes the node that sent the report passed to Rules.Agree.
type Reporter = reconcile.Reporter

// LeaseEligibility classifies a reported replica by its eligibility for a lease.
type LeaseEligibility = reconcile.LeaseEligibility

// ComparisonResult is the result of comparing a node's report of one table with the state. If the
// two agree, Instructions and Gone are empty.
type ComparisonResult = reconcile.ComparisonResult

// Absence describes a replica that is missing from its node, or that was elected leader but isn't
// leading.
type Absence = reconcile.Absence

// SchemaFailure describes a replica that doesn't store its table's schema. Region is 0 for none.
type SchemaFailure = reconcile.SchemaFailure

// The values of LeaseEligibility.
const (
	Idle     = reconcile.Idle
	Leading  = reconcile.Leading
	Outdated = reconcile.Outdated
	Refused  = reconcile.Refused
)

// Counters holds a member's heartbeat metrics. They are cumulative across raft terms.
type Counters = nodes.Counters

// WrongAddress is a report that requests sent to a datanode's address reach a different node.
type WrongAddress = admission.WrongAddress

// Limits on the number and total size of node registrations.
const (
	MaxNodes     = admission.MaxNodes
	MaxNodeBytes = admission.MaxNodeBytes
)

package nodes

import (
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/failures"
	"github.com/metasrv/metasrv/heartbeat/internal/groups"
	"github.com/metasrv/metasrv/heartbeat/internal/leases"
	"github.com/metasrv/metasrv/heartbeat/internal/liveness"
	"github.com/metasrv/metasrv/heartbeat/internal/reconcile"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// State is the metasrv leader's in-memory state for one node in this term. One mutex guards all
// of it, so that comparing a report and granting a lease are one atomic step.
type State struct {
	sync.Mutex

	// dropped is true after the node was removed from the Table. No stream may connect then.
	dropped     bool
	Incarnation metasrv.Incarnation
	Frontend    bool    // true for frontends, which serve no regions
	stream      *Stream // the last one opened, nil if it was closed

	// ProtocolError and StoppingSince are described in heartbeat.NodeStatus.
	ProtocolError string
	StoppingSince time.Time
	// LacksHashes is true if the last heartbeat had no HashReport.
	LacksHashes bool
	RoundTrips  RoundTrips
	// mayWriteLeaseFree is true if the node's logs may have grown since its last report, although
	// its leases have ended. See LEASE_FREE.md.
	mayWriteLeaseFree bool

	Reports    reports.Node
	Arrivals   liveness.Arrivals
	Leases     leases.Node
	Failures   failures.Node
	Group      groups.Node
	Comparison reconcile.Node
}

// beginProcess discards the reports of the previous process after a restart. The node is locked.
func (ns *State) beginProcess(incarnation metasrv.Incarnation) {
	ns.Incarnation = incarnation
	ns.ProtocolError, ns.StoppingSince, ns.mayWriteLeaseFree = "", time.Time{}, false
	ns.Comparison.BeginProcess() // first, because it reads the old reports
	ns.Reports.BeginProcess()
	ns.Arrivals.BeginProcess()
	ns.Leases.BeginProcess()
	ns.Failures.BeginProcess()
	ns.Group.BeginProcess()
}

// WithholdLease excludes region from future leases, and returns the expiry of its last lease. The
// node is locked.
func (ns *State) WithholdLease(region metasrv.RegionID) time.Time {
	until, nested := ns.Leases.WithheldUntil(region)
	if !nested {
		until = ns.Comparison.LeasedUntil(region)
	}
	if ns.stream == nil || ns.StoppingSince.IsZero() {
		return ns.Leases.Withhold(region, time.Now(), until, false, 0)
	}
	return ns.Leases.Withhold(region, time.Now(), until, true, ns.stream.sequence)
}

// checkStreamIsCurrent returns ErrStreamReplaced or ErrStaleIncarnation unless s is the node's
// current stream. The node is locked.
func (ns *State) checkStreamIsCurrent(s *Stream) error {
	switch {
	case s.Incarnation < ns.Incarnation:
		return registry.StaleIncarnationError(s.ID, s.Incarnation, ns.Incarnation)
	case ns.stream != s:
		return metasrv.ErrStreamReplaced.With("node %d has opened a newer stream", s.ID)
	}
	return nil
}

// SetFrontend records whether the node is a frontend. Frontends are left out of
// Tracker.FailedNodes.
func (ns *State) SetFrontend(frontend bool) {
	ns.Lock()
	defer ns.Unlock()
	ns.Frontend = frontend
}

// MarkTableDirty marks table as dirty, so that it is compared before the next lease is granted.
// The node is locked.
func (ns *State) MarkTableDirty(table metasrv.TableID) {
	ns.Comparison.AddDirtyTables(table)
	ns.WakeStream()
}

// ScheduleFullComparison schedules a table-by-table comparison of all the node's replicas with the
// replicated state. It is called when the node's registration changes. The node is locked.
func (ns *State) ScheduleFullComparison() {
	ns.Comparison.ScheduleFull()
	ns.MarkGroupChanged()
}

// SetExpectedDigest stores e as the node's expected replica digest, and schedules a comparison of
// all its tables. e is nil if no replicas are assigned to the node. The node is locked.
func (ns *State) SetExpectedDigest(e *reconcile.ExpectedDigest) {
	ns.Comparison.Expect(e)
	ns.MarkGroupChanged()
}

// MarkGroupChanged marks the group as changed, and wakes the node's stream. The node is locked.
func (ns *State) MarkGroupChanged() {
	ns.Group.Changed = true
	ns.WakeStream()
}

// WakeStream notifies the node's stream, without blocking, that a comparison is pending. The node
// is locked.
func (ns *State) WakeStream() {
	if ns.stream != nil {
		ns.stream.Signal()
	}
}

// SetStorage records the storage generation of the process that opened s. It does nothing if s has
// been replaced, because the newer process may use a different storage.
func (ns *State) SetStorage(s *Stream, record *storagepb.NodeRecord) {
	ns.Lock()
	defer ns.Unlock()
	if ns.stream == s {
		ns.Leases.SetStorage(record)
	}
}

// SetConnectTime records when a stream was opened.
func (ns *State) SetConnectTime(now time.Time) {
	ns.Lock()
	defer ns.Unlock()
	ns.Arrivals.ConnectedAt = now
}

// IsConnected reports whether the node has an open stream. The node is locked.
func (ns *State) IsConnected() bool { return ns.stream != nil }

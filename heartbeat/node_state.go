package heartbeat

import (
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// nodeState is the metasrv leader's in-memory state for one node in this term. One mutex guards all
// of it, so that comparing a report and granting a lease are one atomic step.
type nodeState struct {
	mu sync.Mutex

	// dropped is true after the node was removed from the nodeTable. No stream may connect then.
	dropped     bool
	incarnation metasrv.Incarnation
	frontend    bool    // true for frontends, which serve no regions
	stream      *stream // the last one opened, nil if it was closed

	reports regionReports
	// reportCursor is the index in reports of the last Tracker.Region lookup. It speeds up
	// sequential lookups.
	reportCursor int
	anomalies    Anomalies
	// protocolError and stoppingSince are described in NodeStatus.
	protocolError string
	stoppingSince time.Time
	// fills has the FillReports of the latest heartbeat, by replica.
	fills map[metasrv.ReplicaID]*metasrvpb.FillReport
	// unlisted has the replicas that the node can't serve. heldDrops has the drops that need
	// evidence.
	unlisted  regionReports
	heldDrops map[metasrv.TableID]*heldDrops
	clock     clockOffset
	disk      diskHistory
	// damaged has the unlisted replicas with a RegionStat.damage.
	damaged map[metasrv.ReplicaID]DamagedReplica
	// lacksHashes is true if the last heartbeat had no HashReport.
	lacksHashes bool

	arrivals  arrivalTimes
	load      nodeLoad
	failures  nodeFailures
	group     groupState
	inventory inventory
	grants    grantedLeases
	// withheld holds the regions whose lease renewal is blocked.
	withheld map[metasrv.RegionID]withheldRegion

	comparisonState
}

// clearReports discards the replica reports after the node has restarted, and marks their tables
// as dirty. ns.mu is held.
func (ns *nodeState) clearReports() {
	for _, r := range ns.reports {
		ns.addDirtyTables(r.Region.Table())
	}
	ns.resetAbsenceTimers() // give the new process time to open its replicas
	ns.watermarks = ns.reachedWatermarks()
	ns.recordUnlisted(nil)
	ns.heldDrops, ns.clock = nil, clockOffset{}
	ns.protocolError, ns.stoppingSince, ns.fills = "", time.Time{}, nil
	ns.inventory = inventory{inheritedLeaseEnd: ns.inventory.inheritedLeaseEnd}
	ns.failures.backoff.creationFailedAt = time.Time{}
	ns.reports, ns.digest, ns.compareAll, ns.digestOnly, ns.failures.instructions = nil, 0, true, false, nil
}

// resetAbsenceTimers clears the missing-since time of each absent replica, so that its timeout
// restarts at the next comparison. ns.mu is held.
func (ns *nodeState) resetAbsenceTimers() {
	for _, d := range ns.differences {
		for i := range d.absent {
			d.absent[i].since = time.Time{}
		}
	}
}

// checkStreamIsCurrent returns ErrStreamReplaced or ErrStaleIncarnation unless s is the node's
// current stream. ns.mu is held.
func (ns *nodeState) checkStreamIsCurrent(s *stream) error {
	switch {
	case s.incarnation < ns.incarnation:
		return errStaleIncarnation(s.id, s.incarnation, ns.incarnation)
	case ns.stream != s:
		return metasrv.ErrStreamReplaced.With("node %d has opened a newer stream", s.id)
	}
	return nil
}

func errStaleIncarnation(id metasrv.NodeID, incarnation, current metasrv.Incarnation) error {
	return metasrv.ErrStaleIncarnation.With("incarnation %d of node %d has ended, because another process has registered as incarnation %d",
		incarnation, id, current)
}

// setFrontend records whether the node is a frontend. Frontends are left out of
// Tracker.FailedNodes.
func (ns *nodeState) setFrontend(frontend bool) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.frontend = frontend
}

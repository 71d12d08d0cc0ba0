package moves

import (
	"cmp"
	"fmt"
	"maps"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/nodehealth"
	"github.com/metasrv/metasrv/internal/timers"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// replicaCreationTimeoutFactor is the timeout for creating a new replica, as a multiple of
	// --down-after.
	replicaCreationTimeoutFactor = 3
	// defaultStallTimeout is the time without progress after which a replica counts as stuck. It
	// applies only if automatic repairs are off.
	defaultStallTimeout = 10 * time.Minute
	// roomPatience lets a node free the space of deleted rows and of its log, before a replica
	// whose snapshot doesn't fit is given up.
	roomPatience = 20 * time.Second
	// progressRetention is how long before a scan for repairs a replica must have been checked to
	// keep its progress. A procedure checks its learner at least once in each maxBackoff.
	progressRetention = 2 * maxBackoff
)

// catchUpTracker tracks the catch-up progress of out-of-sync replicas. It is not safe for
// concurrent use.
type catchUpTracker map[metasrv.ReplicaID]*catchUpProgress

type catchUpProgress struct {
	// checkedAt is the time of the latest call of stalledFor. progressAt is the time of the latest
	// progress.
	checkedAt, progressAt time.Time
	reported              bool
	report                heartbeat.RegionReport
}

// stalledFor records the given replica's latest report, and returns the time since the replica last
// made progress. reported is false if its node has not reported the replica.
func (c catchUpTracker) stalledFor(id metasrv.ReplicaID, report heartbeat.RegionReport, reported bool, now time.Time) time.Duration {
	known := c[id]
	if known == nil {
		known = &catchUpProgress{progressAt: now}
		c[id] = known
	}
	before, is := known.report, report
	moved := before.LogEpoch != is.LogEpoch || before.LogSequence != is.LogSequence || before.Size != is.Size || before.Rows != is.Rows
	if reported != known.reported || moved {
		known.progressAt = now
	}
	known.checkedAt, known.reported, known.report = now, reported, report
	return now.Sub(known.progressAt)
}

// prune removes the replicas that were not checked within progressRetention.
func (c catchUpTracker) prune(now time.Time) {
	maps.DeleteFunc(c, func(_ metasrv.ReplicaID, known *catchUpProgress) bool {
		return now.Sub(known.checkedAt) > progressRetention
	})
}

// stuckReason returns why replica r can't catch up, or "" if r is not stuck. If r is stuck,
// scheduling temporarily avoids its node.
//
// isNew marks a replica that a procedure is creating. A new replica is given up early, because the
// procedure can try another node. An existing replica gets the full repair delay, because its node
// may need minutes to open it or may be out of disk space.
func (d *Loop) stuckReason(obs *clusterSnapshot, region *storagepb.RegionRecord, r *storagepb.ReplicaRecord, isNew bool) string {
	id, node := metasrv.ReplicaID(r.ReplicaId), metasrv.NodeID(r.NodeId)
	leader := observed.Replica(region, region.LeaderReplicaId)
	queued := obs.CopiesTo(node).IsQueued(id)
	heldBack := !isNew && obs.IsHeldBack(region, r)
	separated := !isNew && obs.IsSeparated(region, r)
	mayWait := queued || separated || heldBack && obs.countCopies(region) > 1
	if r.CountsAsInSync() || mayWait || !obs.Node(node).Live || leader == nil || obs.IsBlocked(r) || !obs.canCopyFrom(region, leader) {
		delete(d.catchUps, id) // the replica is in sync, is on probation, or can't copy rows now
		return ""
	}
	if f := obs.Fault(region, r); isNew && f.Suspect && f.BlocksRequests() {
		return f.String()
	}
	if lack := obs.lackOfRoom(r); isNew && lack.LacksRoom() {
		why := describeLackOfRoom(lack)
		d.RecordNodeFailure(node, why, obs.Now)
		d.Tracker.NoteFailedCreation(node, obs.Now)
		return why
	}
	// A node may create a damaged learner again, so wait for its refusal.
	if damage := obs.Damage(r); isNew && damage != "" && d.Tracker.LastInstructionError(node, id) != "" {
		d.RecordNodeFailure(node, damage, obs.Now)
		if d.recordDamage(obs, region, r) > 0 {
			d.Tracker.NoteFailedCreation(node, obs.Now) // this also slows drains down
		}
		return damage
	}
	report, reported := d.Tracker.Region(node, metasrv.RegionID(region.RegionId), id)
	if heldBack { // it gets the log, but the region stays at one copy
		report = heartbeat.RegionReport{}
	}
	idle := d.catchUps.stalledFor(id, report, reported, obs.Now)
	if reported || !isNew { // the timeout for a creation is short
		key := timers.Key{Kind: storagepb.TimerKind_TIMER_KIND_REPLICA_STALLED, ID: r.ReplicaId}
		idle = d.Timers.Update(key, uint64(obs.Node(node).Incarnation)+report.LogSequence+report.Size+report.Rows, idle)
	}
	refusal := d.Tracker.RepeatedInstructionError(node, metasrv.RegionID(region.RegionId), id)
	limit := cmp.Or(d.repairDelay(), defaultStallTimeout)
	if isNew && !reported {
		limit = d.Tracker.InstructionTimeout(node, replicaCreationTimeoutFactor*d.Tracker.Config().DownAfter, obs.Now)
	}
	if idle < limit && (!isNew || refusal == "") {
		return ""
	}
	why := fmt.Sprintf("node %d doesn't have replica %d", node, id)
	if reported && heldBack {
		why = fmt.Sprintf("the region has one copy, because node %d or the link to it is flapping", node)
	} else if reported {
		why = fmt.Sprintf("replica %d on node %d doesn't catch up", id, node)
	}
	if refusal != "" {
		why += ": " + refusal
	}
	if isNew || reported || refusal != "" {
		d.RecordNodeFailure(node, why, obs.Now)
		if isNew {
			d.Tracker.NoteFailedCreation(node, obs.Now)
		}
	} // otherwise the node is healthy: only the replica's files were deleted
	return why
}

// lackOfRoom returns the failure of a snapshot that has lacked room for roomPatience, or zero.
func (s *clusterSnapshot) lackOfRoom(r *storagepb.ReplicaRecord) nodehealth.FailedCopy {
	f, _ := s.CopiesTo(metasrv.NodeID(r.NodeId)).FailureOf(metasrv.ReplicaID(r.ReplicaId))
	if !f.LacksRoom() || f.For < roomPatience {
		return nodehealth.FailedCopy{}
	}
	return f
}

func describeLackOfRoom(f nodehealth.FailedCopy) string {
	return fmt.Sprintf("replica %d on node %d can't get its snapshot: %s", f.Replica, f.Node, f.Error)
}

// canCopyFrom reports whether the region leader can fill other replicas. Otherwise their lack of
// progress is not their fault.
func (s *clusterSnapshot) canCopyFrom(region *storagepb.RegionRecord, leader *storagepb.ReplicaRecord) bool {
	cause := s.Fault(region, leader).Cause
	return s.IsReplicaAvailable(region, leader) && (cause == 0 || cause == nodehealth.StorageSlow || cause == nodehealth.Flapping)
}

// faultDuration returns how long a finding has lasted, including earlier terms.
func (d *Loop) faultDuration(f nodehealth.Finding) time.Duration {
	key := timers.Key{Kind: storagepb.TimerKind_TIMER_KIND_NODE_FAULTY, ID: uint64(f.Node)}
	if f.Replica != 0 {
		key = timers.Key{Kind: storagepb.TimerKind_TIMER_KIND_REPLICA_FAULTY, ID: uint64(f.Replica)}
	}
	return d.Timers.Update(key, 0, f.Lasted())
}

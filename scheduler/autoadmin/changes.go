package autoadmin

import (
	"maps"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// changeKind classifies region changes for cooldowns. A change also starts the cooldowns of the
// kinds declared before its own: a replica move counts as a leader transfer too.
type changeKind int

const (
	leaderTransfer changeKind = iota
	replicaMove
	manualMove
)

// decisionChangeKind classifies d as a replica move or a leader transfer.
func decisionChangeKind(d *metasrvpb.Decision) changeKind {
	if d.Kind == metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA {
		return replicaMove
	}
	return leaderTransfer
}

// procedureChangeKind classifies spec as a leader transfer, an automatic move or a manual move.
func procedureChangeKind(spec *storagepb.ProcedureSpec) changeKind {
	switch {
	case spec.Kind == metasrvpb.ProcedureKind_PROCEDURE_KIND_TRANSFER_LEADER:
		return leaderTransfer
	case spec.Automatic || spec.ParentId != 0:
		return replicaMove
	}
	return manualMove
}

// changeTimes records when a region last had a leader change, a replica move and a manual move.
type changeTimes struct{ leaderChangedAt, movedAt, manuallyMovedAt time.Time }

// changeTimesByRegion maps each region to the times of its most recent changes.
type changeTimesByRegion map[metasrv.RegionID]changeTimes

// add records that a change of the given kind finished for region at endedMs (Unix milliseconds).
func (c changeTimesByRegion) add(now time.Time, region uint64, kind changeKind, endedMs int64) {
	id, at := metasrv.RegionID(region), time.UnixMilli(endedMs)
	if isFutureTimestamp(endedMs, now) {
		return
	}
	last := c[id]
	for _, t := range []*time.Time{leaderTransfer: &last.leaderChangedAt, replicaMove: &last.movedAt, manualMove: &last.manuallyMovedAt}[:kind+1] {
		if at.After(*t) {
			*t = at
		}
	}
	c[id] = last
}

// isFutureTimestamp reports whether unixMs is more than a minute after now. Cooldowns ignore such
// timestamps, which come from a skewed clock.
func isFutureTimestamp(unixMs int64, now time.Time) bool {
	return time.UnixMilli(unixMs).Sub(now) > time.Minute
}

// recordChangeTimes records the completion times of all successful region procedures for cooldowns,
// including manual moves and repairs. It forgets the tables whose cooldowns are over.
func (l *Loop) recordChangeTimes(m *roundState) error {
	maps.DeleteFunc(l.lastChanges, func(_ metasrv.RegionID, last changeTimes) bool {
		return isFutureTimestamp(last.leaderChangedAt.UnixMilli(), m.now)
	})
	maps.DeleteFunc(l.repartitionedAt, func(_ metasrv.TableID, at time.Time) bool { return m.now.Sub(at) > mergeRest })
	for r, err := range procedure.Ended(m.view) {
		if err != nil {
			return err
		}
		l.recordProcedure(m.now, r)
	}
	return nil
}

// recordProcedure starts the cooldowns of a procedure that has ended. A region that was replaced
// needs none.
func (b *balancer) recordProcedure(now time.Time, r *storagepb.ProcedureRecord) {
	if r.State != metasrvpb.ProcedureState_PROCEDURE_STATE_DONE {
		return
	}
	if rep := r.Spec.Repartition; rep != nil {
		b.recordRepartition(now, metasrv.TableID(rep.TableId), r.EndedWallMs)
	} else if r.Spec.RegionId != 0 {
		b.lastChanges.add(now, r.Spec.RegionId, procedureChangeKind(r.Spec), r.EndedWallMs)
	}
}

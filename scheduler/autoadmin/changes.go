package autoadmin

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// changeKind classifies region changes for cooldowns. Each kind also starts the cooldowns of the
// lower kinds, because moving a replica may also move the leadership.
type changeKind int

const (
	transfer changeKind = iota
	move
	manualMove
)

// changeOf classifies d as a replica move or a leader transfer.
func changeOf(d *metasrvpb.Decision) changeKind {
	if d.Kind == metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA {
		return move
	}
	return transfer
}

// changeBy classifies spec as a leader transfer, an automatic move or a manual move.
func changeBy(spec *storagepb.ProcedureSpec) changeKind {
	switch {
	case spec.Kind == metasrvpb.ProcedureKind_PROCEDURE_KIND_TRANSFER_LEADER:
		return transfer
	case spec.Automatic || spec.ParentId != 0:
		return move
	}
	return manualMove
}

// changeTimes records when a region last had a leader change, a replica move and a manual move.
type changeTimes struct{ led, moved, manual time.Time }

// lastChanges maps each region to the times of its most recent changes.
type lastChanges map[metasrv.RegionID]changeTimes

// add records that a change of the given kind finished for region at endedMs (Unix milliseconds).
func (c lastChanges) add(now time.Time, region uint64, kind changeKind, endedMs int64) {
	id, at := metasrv.RegionID(region), time.UnixMilli(endedMs)
	if isFuture(endedMs, now) {
		return
	}
	last := c[id]
	for _, t := range []*time.Time{transfer: &last.led, move: &last.moved, manualMove: &last.manual}[:kind+1] {
		if at.After(*t) {
			*t = at
		}
	}
	c[id] = last
}

// isFuture reports whether unixMs is more than a minute after now. Cooldowns ignore such
// timestamps, which come from a skewed clock.
func isFuture(unixMs int64, now time.Time) bool { return time.UnixMilli(unixMs).Sub(now) > time.Minute }

// recordChanges records the completion times of all successful region procedures for cooldowns,
// including manual moves and repairs.
func (l *Loop) recordChanges(m *roundState) error {
	for id, last := range l.changed {
		if isFuture(last.led.UnixMilli(), m.now) {
			delete(l.changed, id)
		}
	}
	for r, err := range procedure.Ended(m.view) {
		if err != nil {
			return err
		}
		if r.State == metasrvpb.ProcedureState_PROCEDURE_STATE_DONE && r.Spec.RegionId != 0 {
			l.changed.add(m.now, r.Spec.RegionId, changeBy(r.Spec), r.EndedWallMs)
		}
	}
	return nil
}

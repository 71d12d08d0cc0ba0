package capacity

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
)

// nodeChanges records when a datanode last joined and last left in this term, for any reason.
type nodeChanges struct {
	// active is the set of datanodes that were neither drained nor draining at the last sample. It
	// is nil before the first sample.
	active                  map[metasrv.NodeID]bool
	lastJoinAt, lastLeaveAt time.Time
}

// update records whether datanodes have joined or left since the last call.
func (r *nodeChanges) update(statuses []heartbeat.NodeStatus, now time.Time) {
	staying, known := map[metasrv.NodeID]bool{}, 0
	for _, s := range statuses {
		if !isManagedDatanode(s.Record) || isLeaving(s.Record) {
			continue
		}
		if staying[s.ID] = true; r.active[s.ID] {
			known++
		}
	}
	if r.active != nil && known < len(staying) {
		r.lastJoinAt = now
	}
	if known < len(r.active) {
		r.lastLeaveAt = now
	}
	r.active = staying
}

// changedRecently reports whether a datanode joined or left too recently to allow a removal. The
// load history omits departed nodes, so a departure blocks removals for at least the lookback
// period t.Past. r is passed by value, so the call records nothing.
func (r nodeChanges) changedRecently(statuses []heartbeat.NodeStatus, now time.Time, t Timing) bool {
	r.update(statuses, now)
	return now.Sub(r.lastJoinAt) < t.RemoveRest || now.Sub(r.lastLeaveAt) < max(t.RemoveRest, t.Past)
}

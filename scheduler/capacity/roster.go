package capacity

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
)

// roster remembers when datanodes have joined and left in this term, whoever has caused it.
type roster struct {
	// staying has the datanodes that were neither drained nor being drained at the last sample. It
	// is nil before the first sample.
	staying      map[metasrv.NodeID]bool
	joined, left time.Time
}

// note takes a sample.
func (r *roster) note(statuses []heartbeat.NodeStatus, now time.Time) {
	staying, known := map[metasrv.NodeID]bool{}, 0
	for _, s := range statuses {
		if !counts(s.Record) || isLeaving(s.Record) {
			continue
		}
		if staying[s.ID] = true; r.staying[s.ID] {
			known++
		}
	}
	if r.staying != nil && known < len(staying) {
		r.joined = now
	}
	if known < len(r.staying) {
		r.left = now
	}
	r.staying = staying
}

// changed reports whether the datanodes have changed too recently for a removal. The load of a
// datanode that has left is missing in the past. changed works on a copy, and so takes no sample.
func (r roster) changed(statuses []heartbeat.NodeStatus, now time.Time, t Times) bool {
	r.note(statuses, now)
	return now.Sub(r.joined) < t.RemoveRest || now.Sub(r.left) < max(t.RemoveRest, t.Past)
}

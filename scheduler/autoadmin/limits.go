package autoadmin

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// limits say whether a change may begin now.
type limits struct {
	decision.Settings
	now time.Time
	// halted is why nothing may move, or "".
	halted string
	// copies has the number of copies from and to each node, and all their number. Copies of drains
	// and repairs count too.
	copies map[metasrv.NodeID]int
	all    int
	// busy has the procedure that changes a region.
	busy map[metasrv.RegionID]uint64
	// changed has the last changes of regions.
	changed lastChanges
	// setbacks has the regions that stay because a decision about them came to nothing.
	setbacks map[metasrv.RegionID]setback
	// unsplit has the regions that a person has lately refused to split.
	unsplit []metasrv.RegionID
	budget  *budget
}

// setback says until when a region stays after a decision that failed, or that a person rejected.
type setback struct {
	until    time.Time
	rejected bool
}

// reason says for people why the region stays.
func (s setback) reason(region metasrv.RegionID) string {
	if s.rejected {
		return fmt.Sprintf("a person has rejected or cancelled the last change of region %s, and the next one may begin at %s", region, date(s.until))
	}
	return fmt.Sprintf("the last change of region %s failed, and the next one may begin at %s", region, date(s.until))
}

// changes has the times at which a replica of a region last moved, and at which its leader last
// changed.
type changes struct{ moved, led time.Time }

// lastChanges has the last changes of regions.
type lastChanges map[metasrv.RegionID]changes

// add records a change of a region. A replica that moves may lead, so its move counts as a change
// of the leader too.
func (c lastChanges) add(region uint64, moves bool, endedMs int64) {
	id, at := metasrv.RegionID(region), time.UnixMilli(endedMs)
	last := c[id]
	if at.After(last.led) {
		last.led = at
	}
	if moves && at.After(last.moved) {
		last.moved = at
	}
	c[id] = last
}

// count adds a procedure that runs.
func (l *limits) count(r *storagepb.ProcedureRecord) {
	spec := r.GetSpec()
	if spec.GetRegionId() != 0 {
		l.busy[metasrv.RegionID(spec.GetRegionId())] = r.GetId()
	}
	switch spec.GetKind() {
	case metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION, metasrvpb.ProcedureKind_PROCEDURE_KIND_ADD_REPLICA:
		l.copy(metasrv.NodeID(spec.GetNodeId()), metasrv.NodeID(spec.GetTargetNodeId()))
	}
}

func (l *limits) copy(from, to metasrv.NodeID) {
	l.all++
	l.copies[from]++
	l.copies[to]++
}

// wait returns why a change can't begin now, or "". The text stays the same while the reason does.
func (l *limits) wait(d *metasrvpb.Decision) string {
	region := metasrv.RegionID(d.RegionId)
	moves := d.Kind == metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA
	last := l.changed[region]
	// Full disks and broken rules don't wait.
	rests := d.Policy == metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE
	switch {
	case l.halted != "":
		return l.halted
	case l.Paused(l.now) != "":
		return l.Paused(l.now)
	case l.OpensIn(l.now) > 0 && d.Policy != metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RULES:
		return fmt.Sprintf("the next time window for changes begins at %s", date(l.now.Add(l.OpensIn(l.now))))
	case l.busy[region] != 0:
		return fmt.Sprintf("procedure %d is changing region %s", l.busy[region], region)
	case rests && moves && l.now.Sub(last.moved) < l.MoveRest():
		return fmt.Sprintf("region %s rests until %s, because a replica has moved", region, clock(last.moved.Add(l.MoveRest())))
	case rests && !moves && l.now.Sub(last.led) < l.LeaderRest():
		return fmt.Sprintf("the leader of region %s rests until %s, because it has changed", region, clock(last.led.Add(l.LeaderRest())))
	case l.now.Before(l.setbacks[region].until):
		return l.setbacks[region].reason(region)
	case !moves:
		return ""
	case l.Copies > 0 && l.all >= int(l.Copies):
		return fmt.Sprintf("%d copies are under way in the cluster, which is the limit", l.Copies)
	case !l.budget.allows(l.now, l.CopyBytesPerSecond):
		return fmt.Sprintf("copies may transfer %d bytes a second, and have used that up", l.CopyBytesPerSecond)
	}
	for _, node := range []uint64{d.FromNodeId, d.ToNodeId} {
		if l.copies[metasrv.NodeID(node)] >= int(l.CopiesPerNode) {
			return fmt.Sprintf("%d copies from and to node %d are under way, which is the limit", l.CopiesPerNode, node)
		}
	}
	return ""
}

// begin counts a change that begins now. size is the size of a replica in bytes.
func (l *limits) begin(d *metasrvpb.Decision, size uint64) {
	l.busy[metasrv.RegionID(d.RegionId)] = d.DecisionId
	if d.Kind == metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA {
		l.copy(metasrv.NodeID(d.FromNodeId), metasrv.NodeID(d.ToNodeId))
		l.budget.spend(size)
	}
}

func clock(at time.Time) string { return at.UTC().Format("15:04 UTC") }

func date(at time.Time) string { return at.UTC().Format("15:04 UTC on 2006-01-02") }

// budget limits the bytes that copies transfer. A copy may begin unless earlier ones have used up
// the budget. So a large region can move too, and the next copy waits longer.
type budget struct {
	at time.Time
	// left is in bytes. It is negative while the budget is used up.
	left float64
}

// allows adds what has become free since the last call, for at most a minute. It reports whether a
// copy may begin. perSecond is the limit in bytes, and 0 means that there is none.
func (b *budget) allows(now time.Time, perSecond uint64) bool {
	if perSecond == 0 {
		b.left, b.at = 0, now
		return true
	}
	b.left = min(60*float64(perSecond), b.left+now.Sub(b.at).Seconds()*float64(perSecond))
	b.at = now
	return b.left >= 0
}

func (b *budget) spend(bytes uint64) { b.left -= float64(bytes) }

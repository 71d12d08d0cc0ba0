package capacity

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/timers"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/scheduler/usage"
)

const (
	// minMeasurableCPU is the CPU usage above which a datanode's capacity can be estimated. Below
	// it, background work dominates.
	minMeasurableCPU = 0.2
	// restartGracePeriod is how long scaling advice is suspended after a datanode stops sending
	// heartbeats, in case it is only restarting.
	restartGracePeriod = 10 * time.Minute
	// outOfServiceAfter is how long the capacity of a live datanode that can't serve still counts.
	// It is below the default load window, so a new metasrv leader's first plan knows the fault.
	outOfServiceAfter = 5 * time.Minute
	// forgetFailuresAfter is the failure-free time after which a datanode's failure history is
	// reset. The scheduler avoids a failing datanode for up to an hour, which hides further
	// failures, so this value must be longer.
	forgetFailuresAfter = 2 * time.Hour
)

// nodeHealth tracks the speed and the failures of a live datanode.
type nodeHealth struct {
	nodeSpeed
	// lastFailure describes the last failed instruction, observed at failedAt. failingFor is the
	// total time spent failing, excluding healthy intervals. failingInTerm is this term's share.
	lastFailure               string
	failingFor, failingInTerm time.Duration
	failedAt                  time.Time
	// copiedAt is when a replica was last being copied from or to the datanode.
	copiedAt time.Time
	// refusedAt is when replica placement last prevented the datanode's removal.
	refusedAt time.Time
}

// trackFailure records whether the datanode is failing.
func (l *Loop) trackFailure(w *nodeHealth, s heartbeat.NodeStatus, now time.Time) {
	key := timers.Key{Kind: storagepb.TimerKind_TIMER_KIND_NODE_FAILING, ID: uint64(s.ID)}
	switch {
	case s.Unable != "":
		w.lastFailure, w.failedAt = s.Unable, now
		w.failingInTerm += l.samplePeriod()
	case w.failingInTerm == 0:
		return
	case now.Sub(w.failedAt) > forgetFailuresAfter:
		w.lastFailure, w.failingFor, w.failingInTerm = "", 0, 0
		l.Timers.Stop(key)
		return
	}
	w.failingFor = l.Timers.Update(key, s.Record.GetIncarnation(), w.failingInTerm)
}

// trackFailures updates the failure history of the live datanodes. It discards the history of all
// other datanodes, because they may come back repaired.
func (l *Loop) trackFailures(live []heartbeat.NodeStatus, now time.Time) {
	seen := make(map[metasrv.NodeID]*nodeHealth, len(live))
	for _, s := range live {
		w := l.health[s.ID]
		if w == nil {
			w = &nodeHealth{}
		}
		l.trackFailure(w, s, now)
		seen[s.ID] = w
	}
	l.health = seen
}

// clusterObservation is the state of the datanodes at one point in time.
type clusterObservation struct {
	Cluster
	// unusableReason is why the load data can't be used for advice, or "" if it can.
	unusableReason string
	// adviceBlocked is true if no advice of any kind can be given. unusableReason explains why.
	adviceBlocked bool
	// statuses lists the datanodes that the capacity policy manages, whether live or not.
	statuses []heartbeat.NodeStatus
	// writeWeight is the load of a write capacity unit, relative to a read capacity unit.
	writeWeight float64
}

// isManagedDatanode reports whether the capacity policy covers the node. It excludes frontends,
// legacy nodes, and replication groups, which manage their own machines.
func isManagedDatanode(record *storagepb.NodeRecord) bool {
	return heartbeat.RoleOf(record) != metasrvpb.NodeRole_NODE_ROLE_FRONTEND && record.GetInfo().GetGroup() == "" && !record.GetLegacy()
}

func isLive(s heartbeat.NodeStatus) bool { return s.State == metasrvpb.NodeState_NODE_STATE_LIVE }

func isLeaving(record *storagepb.NodeRecord) bool {
	return record.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED
}

// measureCapacities returns the live datanodes that report load, their capacities, and their
// highest CPU usage.
func (l *Loop) measureCapacities(statuses []heartbeat.NodeStatus) (live []heartbeat.NodeStatus, capacities usage.Capacities, busiest float32) {
	var nodes []usage.Datanode
	for _, s := range statuses {
		if isManagedDatanode(s.Record) && isLive(s) && s.Stat != nil {
			n := l.usage.Datanode(s)
			live, nodes, busiest = append(live, s), append(nodes, n), max(busiest, n.Used.CPU)
		}
	}
	return live, usage.CapacitiesOf(nodes), busiest
}

// observe samples the datanodes and returns their state. It must be called once per samplePeriod.
// copies counts the running replica copies from and to each datanode.
func (l *Loop) observe(now time.Time, times Timing, statuses []heartbeat.NodeStatus, copies map[metasrv.NodeID]int) clusterObservation {
	l.recordSample(now, statuses, copies)
	o := l.buildObservation(now, times, statuses)
	l.trackOverload(&o, l.samplePeriod())
	return o
}

func (l *Loop) recordSample(now time.Time, statuses []heartbeat.NodeStatus, copies map[metasrv.NodeID]int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.usage.Add(now, statuses, copies)
	live, capacities, _ := l.measureCapacities(statuses)
	l.trackFailures(live, now)
	l.measureSpeeds(live, &capacities)
	l.changes.update(statuses, now)
	for id, w := range l.health {
		if copies[id] > 0 {
			w.copiedAt = now
		}
	}
}

// noteRefusal records that a datanode can't be removed, so that the next plan tries another one.
func (l *Loop) noteRefusal(id metasrv.NodeID, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if w := l.health[id]; w != nil {
		w.refusedAt = now
	}
}

// buildObservation returns the state of the datanodes without recording a sample. It is safe for
// concurrent use.
func (l *Loop) buildObservation(now time.Time, times Timing, statuses []heartbeat.NodeStatus) clusterObservation {
	l.mu.Lock()
	defer l.mu.Unlock()
	o := clusterObservation{statuses: slices.DeleteFunc(slices.Clone(statuses), func(s heartbeat.NodeStatus) bool { return !isManagedDatanode(s.Record) })}
	l.addLoads(&o, now, times)
	for _, s := range o.statuses {
		o.Changed = o.Changed || s.Record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_DRAINING
		switch {
		case isLive(s) && s.Stat == nil:
			o.Nodes, o.unusableReason = append(o.Nodes, nodeOf(s, &nodeHealth{})), "a datanode reports no load"
		case !isLive(s) && !isLeaving(s.Record):
			o.addSilentNode(s.ID, l.Downtime(s, now))
		}
	}
	switch {
	case now.Sub(l.termStart) < l.LoadWindow():
		o.adviceBlocked, o.unusableReason = true, fmt.Sprintf("the metasrv leader is new, and first watches the datanodes for %s", l.LoadWindow())
	case len(o.Nodes) == 0:
		o.adviceBlocked, o.unusableReason = true, "no datanode is live"
	}
	o.Changed = o.Changed || l.changes.changedRecently(statuses, now, times)
	o.Unmeasured = o.unusableReason != ""
	o.overloadedFor = l.overloadedFor
	return o
}

// addSilentNode records a datanode that has sent no heartbeat for the given duration. It is added
// to o.Dead after replaceDeadAfter, and counted in o.Silent before that.
func (o *clusterObservation) addSilentNode(id metasrv.NodeID, silence time.Duration) {
	o.Unheard = true
	if silence >= replaceDeadAfter {
		o.Dead = append(o.Dead, DeadNode{id, silence})
		return
	}
	o.Silent++
	if silence < restartGracePeriod {
		o.adviceBlocked, o.unusableReason = true, "a datanode is silent, and may come back"
	}
}

// addLoads adds each live datanode that reports load to o.Nodes, with its capacity, load history
// and forecast.
func (l *Loop) addLoads(o *clusterObservation, now time.Time, times Timing) {
	live, capacities, busiest := l.measureCapacities(o.statuses)
	o.Rough, o.unusableReason = capacities.Basis != usage.Reported && busiest < minMeasurableCPU, capacities.Missing
	if capacities.Basis == usage.Assumed {
		o.unusableReason = "the datanodes report neither their capacity nor the use of their processors"
	}
	o.writeWeight = capacities.WriteWeight
	reports := make([]history.Report, len(live))
	for i, s := range live {
		r := l.loadHistory(s.ID, now)
		reports[i] = r
		if !r.Known && s.Replicas > 0 { // a node without replicas needs no history
			o.unusableReason = fmt.Sprintf("the load of the datanodes isn't known yet: that takes %s", formatDuration(l.LoadWindow()+time.Minute))
		}
		health := cmp.Or(l.health[s.ID], &nodeHealth{})
		n := nodeOf(s, health)
		n.copying = now.Sub(health.copiedAt) < l.LoadWindow()
		if s.Fault.BlocksRequests() && !n.Leaving {
			o.Changed = true
			n.outOfService = s.Fault.Lasted() >= outOfServiceAfter
		}
		n.Capacity = capacities.Of[i]
		if capacities.Basis == usage.Reported {
			n.Capacity *= l.scale.factor()
		}
		speed := 1.0
		if n.SlowFor >= replaceSlowAfter { // a shorter slowdown may be temporary
			speed = min(1, n.Speed)
		}
		toCapacityUnits := func(l load.Load) float64 { return capacities.Load(l.Read, l.Write) / speed }
		n.setLoads(r, now, times, toCapacityUnits)
		n.Latest = toCapacityUnits(load.Load{Read: float32(s.ReadLoad), Write: float32(s.Rates.WCUs)})
		recent, _ := l.usage.Mean(s.ID, false)
		n.recent = toCapacityUnits(load.Load{Read: recent.Reads, Write: recent.Writes})
		n.saturated = n.Latest > saturationThreshold*n.Capacity || s.Stat.CpuUsage > saturationThreshold && n.Latest > scaleOutThreshold*n.Capacity
		o.Nodes, o.Changed = append(o.Nodes, n), o.Changed || !n.Leaving && isNewNode(r, now, times.RemoveRest)
	}
	if refresh := historyWarmUpTime(l.LoadWindow()); isLoadHistoryStale(reports, now, refresh) {
		o.unusableReason = fmt.Sprintf("the history of loads is out of date, until it has been recorded for %s again", formatDuration(refresh))
	}
}

// isNewNode reports whether a datanode's load history r began within the given duration before now.
// Histories are replicated, so this check also works after a leader change.
func isNewNode(r history.Report, now time.Time, within time.Duration) bool {
	before := now.Add(-within).Unix()
	return (r.Since == 0 || r.Since > before) && (len(r.Hours) == 0 || r.Hours[0].Start+int64(time.Hour.Seconds()) > before)
}

// nodeOf converts a datanode's status to a Node, leaving the capacity and the loads unset.
func nodeOf(s heartbeat.NodeStatus, w *nodeHealth) Node {
	info := s.Record.GetInfo()
	return Node{
		ID: s.ID, Zone: info.GetLabels()[zoneLabel], Leaving: isLeaving(s.Record), Ordinal: ordinalOf(s.Record),
		DiskBytes: info.GetCapacity().GetDiskBytes(), DiskUsed: s.Stat.GetDiskUsedBytes(),
		Speed: w.relative, SlowFor: w.slowFor, Failing: w.lastFailure, FailingFor: w.failingFor,
		labels: info.GetLabels(), abilities: metasrvpb.AbilitiesOf(info.GetAbilities()...), reservable: capacityOf(s), refusedAt: w.refusedAt,
		sharedStore: metasrv.StoreID(info.GetSharedStoreId()),
	}
}

// setLoads fills n's load history and forecast from r. toCapacityUnits converts a load to the unit
// of n.Capacity.
func (n *Node) setLoads(r history.Report, now time.Time, times Timing, toCapacityUnits func(load.Load) float64) {
	n.Load, n.Past, n.Peaks = toCapacityUnits(r.Present), map[int64]float64{}, map[int64]float64{}
	for _, f := range r.Forecasts {
		n.Ahead = append(n.Ahead, toCapacityUnits(f.Load))
	}
	intervals, unit := r.Hours, times.resolution()
	if unit == time.Minute {
		intervals = r.Minutes
	}
	for _, p := range intervals {
		if now.Add(-times.Past-unit).Unix() < p.Start {
			number := p.Start / int64(unit.Seconds())
			n.Past[number], n.Peaks[number] = toCapacityUnits(p.Mean), toCapacityUnits(p.Peak)
		}
	}
}

package capacity

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/load"
	"github.com/metasrv/metasrv/scheduler/usage"
)

const (
	// busy is the use of the processors above which they say how much a datanode can serve. Below
	// that, other work is a large part of it.
	busy = 0.2
	// restartWithin is how long a silent datanode may come back before its capacity is missed.
	restartWithin = 10 * time.Minute
	// chance is how long a datanode may work without a failure until earlier failures are
	// forgotten. A datanode that fails again and again is avoided for an hour at most.
	chance = 2 * time.Hour
)

// watched is what the loop remembers of a live datanode.
type watched struct {
	speed
	// failing is the last failure, and failedAt its time. failingFor is how long the datanode has
	// failed, without the time in which it worked.
	failing    string
	failingFor time.Duration
	failedAt   time.Time
}

// watch notes whether the datanode fails, some time since the last call.
func (w *watched) watch(s heartbeat.NodeStatus, now time.Time, since time.Duration) {
	if s.Unable != "" {
		w.failing, w.failedAt = s.Unable, now
		w.failingFor += since
	} else if now.Sub(w.failedAt) > chance {
		w.failing, w.failingFor = "", 0
	}
}

// watch notes whether the live datanodes fail, and forgets the others. A datanode may come back
// repaired.
func (l *Loop) watch(live []heartbeat.NodeStatus, now time.Time) {
	seen := make(map[metasrv.NodeID]*watched, len(live))
	for _, s := range live {
		w := l.seen[s.ID]
		if w == nil {
			w = &watched{}
		}
		w.watch(s, now, l.samplePeriod())
		seen[s.ID] = w
	}
	l.seen = seen
}

// observed is what is known of the datanodes at one moment.
type observed struct {
	Cluster
	// unknown is why no advice can rest on the load, or "".
	unknown string
	// unsettled says that no advice at all can be given. unknown has the reason.
	unsettled bool
	// statuses has the datanodes that the policy is about, also the silent ones.
	statuses []heartbeat.NodeStatus
}

// counts reports whether the policy is about a node. Groups have their own machines and regions.
func counts(record *storagepb.NodeRecord) bool {
	return heartbeat.RoleOf(record) != metasrvpb.NodeRole_NODE_ROLE_FRONTEND && record.GetInfo().GetGroup() == "" && !record.GetLegacy()
}

func isLive(s heartbeat.NodeStatus) bool { return s.State == metasrvpb.NodeState_NODE_STATE_LIVE }

func isLeaving(record *storagepb.NodeRecord) bool {
	return record.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED
}

// measure returns the live datanodes that report a load, and what they can serve.
func (l *Loop) measure(statuses []heartbeat.NodeStatus) (live []heartbeat.NodeStatus, able usage.Capacities, busiest float32) {
	var nodes []usage.Datanode
	for _, s := range statuses {
		if counts(s.Record) && isLive(s) && s.Stat != nil {
			n := l.usage.Datanode(s)
			live, nodes, busiest = append(live, s), append(nodes, n), max(busiest, n.Used.CPU)
		}
	}
	return live, usage.CapacitiesOf(nodes), busiest
}

// observe takes a sample of the datanodes, and returns what is known of them. copies has the number
// of copies from and to each of them. It must be called once in each samplePeriod.
func (l *Loop) observe(now time.Time, times Times, statuses []heartbeat.NodeStatus, copies map[metasrv.NodeID]int) observed {
	l.mu.Lock()
	l.usage.Add(now, statuses, copies)
	live, able, _ := l.measure(statuses)
	l.watch(live, now)
	l.compare(live, &able)
	l.roster.note(statuses, now)
	l.mu.Unlock()
	return l.assess(now, times, statuses)
}

// assess returns what is known of the datanodes. Any goroutine may call it.
func (l *Loop) assess(now time.Time, times Times, statuses []heartbeat.NodeStatus) observed {
	l.mu.Lock()
	defer l.mu.Unlock()
	o := observed{statuses: slices.DeleteFunc(slices.Clone(statuses), func(s heartbeat.NodeStatus) bool { return !counts(s.Record) })}
	l.addLoads(&o, now, times)
	for _, s := range o.statuses {
		o.Changed = o.Changed || s.Record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_DRAINING
		switch {
		case isLive(s) && s.Stat == nil:
			o.Nodes, o.unknown = append(o.Nodes, nodeOf(s, &watched{})), "a datanode reports no load"
		case !isLive(s) && !isLeaving(s.Record):
			o.addSilent(s.ID, l.Tracker.Silence(s, now))
		}
	}
	switch {
	case now.Sub(l.began) < l.LoadWindow():
		o.unsettled, o.unknown = true, fmt.Sprintf("the metasrv leader is new, and first watches the datanodes for %s", l.LoadWindow())
	case len(o.Nodes) == 0:
		o.unsettled, o.unknown = true, "no datanode is live"
	}
	o.Changed = o.Changed || l.roster.changed(statuses, now, times)
	o.Unmeasured = o.unknown != ""
	return o
}

// addSilent adds a datanode that has been silent for some time.
func (o *observed) addSilent(id metasrv.NodeID, silence time.Duration) {
	o.Unheard = true
	if silence >= deadFor {
		o.Dead = append(o.Dead, DeadNode{id, silence})
		return
	}
	o.Silent++
	if silence < restartWithin {
		o.unsettled, o.unknown = true, "a datanode is silent, and may come back"
	}
}

// addLoads adds the datanodes that report a load.
func (l *Loop) addLoads(o *observed, now time.Time, times Times) {
	live, able, busiest := l.measure(o.statuses)
	o.Rough, o.unknown = able.Basis != usage.Reported && busiest < busy, able.Missing
	if able.Basis == usage.Assumed {
		o.unknown = "the datanodes report neither their capacity nor the use of their processors"
	}
	reports := make([]history.Report, len(live))
	for i, s := range live {
		r := l.report(s.ID, now)
		reports[i] = r
		if !r.Known && s.Replicas > 0 { // without replicas, it has no load
			o.unknown = fmt.Sprintf("the load of the datanodes isn't known yet: that takes %s", inWords(l.LoadWindow()+time.Minute))
		}
		n := nodeOf(s, cmp.Or(l.seen[s.ID], &watched{}))
		n.Capacity = able.Of[i]
		if able.Basis == usage.Reported {
			n.Capacity *= l.scale.factor()
		}
		speed := 1.0
		if n.SlowFor >= slowFor { // until then, it may only be disturbed
			speed = min(1, n.Speed)
		}
		in := func(l load.Load) float64 { return able.Load(l.Read, l.Write) / speed }
		n.expect(r, now, times, in)
		n.Latest = in(load.Load{Read: float32(s.ReadLoad), Write: float32(s.Rates.WCUs)})
		o.Nodes, o.Changed = append(o.Nodes, n), o.Changed || !n.Leaving && isNew(r, now, times.RemoveRest)
	}
	if refresh := refreshTime(l.LoadWindow()); isStale(reports, now, refresh) {
		o.unknown = fmt.Sprintf("the history of loads is out of date, until it has been recorded for %s again", inWords(refresh))
	}
}

// isNew reports whether the history of a datanode began within some time before now. The history
// outlives the metasrv leader.
func isNew(r history.Report, now time.Time, within time.Duration) bool {
	before := now.Add(-within).Unix()
	return (r.Since == 0 || r.Since > before) && (len(r.Hours) == 0 || r.Hours[0].Start+int64(time.Hour.Seconds()) > before)
}

// nodeOf returns a datanode without its capacity and loads.
func nodeOf(s heartbeat.NodeStatus, w *watched) Node {
	info := s.Record.GetInfo()
	return Node{
		ID: s.ID, Zone: info.GetLabels()["zone"], Leaving: isLeaving(s.Record), Ordinal: ordinalOf(s.Record),
		DiskBytes: info.GetCapacity().GetDiskBytes(), DiskUsed: s.Stat.GetDiskUsedBytes(),
		Speed: w.relative, SlowFor: w.slowFor, Failing: w.failing, FailingFor: w.failingFor,
	}
}

// expect adds the past and the expected loads. in converts a load to the unit of the capacity.
func (n *Node) expect(r history.Report, now time.Time, times Times, in func(load.Load) float64) {
	n.Load, n.Past, n.Peaks = in(r.Present), map[int64]float64{}, map[int64]float64{}
	for _, f := range r.Forecasts {
		n.Ahead = append(n.Ahead, in(f.Load))
	}
	past, unit := r.Hours, times.unit()
	if unit == time.Minute {
		past = r.Minutes
	}
	for _, p := range past {
		if now.Add(-times.Past-unit).Unix() < p.Start {
			number := p.Start / int64(unit.Seconds())
			n.Past[number], n.Peaks[number] = in(p.Mean), in(p.Peak)
		}
	}
}

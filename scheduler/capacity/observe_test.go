package capacity

import (
	"math"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/load"
)

// watcher looks at datanodes every minute. Each of them reports that it can serve 1000 units/s, and
// has served 400 units/s for long.
type watcher struct {
	*Loop
	now    time.Time
	copies map[metasrv.NodeID]int
}

func newWatcher() *watcher {
	w := &watcher{now: noon}
	w.Loop = New(&control.Term{}, func(metasrv.NodeID, time.Time) history.Report {
		return history.Report{Known: true, Present: load.Load{Write: 400}, Forecasts: []history.Forecast{{Load: load.Load{Write: 400}}}}
	}, nil)
	return w
}

// live returns the status of a datanode that has a write load and a CPU usage.
func live(id metasrv.NodeID, writes, cpu float64) heartbeat.NodeStatus {
	return heartbeat.NodeStatus{
		ID: id, State: metasrvpb.NodeState_NODE_STATE_LIVE, Heard: true, Stat: &metasrvpb.NodeStat{CpuUsage: cpu}, Rates: heartbeat.Rates{WCUs: writes},
		Record: &storagepb.NodeRecord{Info: &metasrvpb.NodeInfo{Capacity: &metasrvpb.Capacity{RcusPerSecond: 1000, WcusPerSecond: 1000}}},
	}
}

// observeFor samples the same statuses for some time, and returns the last observation.
func (w *watcher) observeFor(d time.Duration, statuses ...heartbeat.NodeStatus) (o clusterObservation) {
	for end := w.now.Add(d); w.now.Before(end); {
		w.now = w.now.Add(w.samplePeriod())
		o = w.observe(w.now, defaultTimes, statuses, w.copies)
	}
	return o
}

// replaced returns the datanode that should be replaced, or 0.
func (w *watcher) replaced(o clusterObservation) metasrv.NodeID {
	for _, a := range Decide(w.now, o.Cluster, defaultTimes) {
		if a.Kind == kindReplace {
			return a.Node
		}
	}
	return 0
}

func wantUtilisation(t *testing.T, o clusterObservation, want float64) {
	t.Helper()
	if s := sumNodes(o.Nodes); math.Abs(s.forecast()[1]-want) > 0.02 {
		t.Errorf("the expected utilisation is %.2f, want %.2f", s.forecast()[1], want)
	}
}

// Datanodes are slow in comparison with the others only. What all of them report may be wrong.
func TestSlowDatanode(t *testing.T) {
	w := newWatcher()
	o := w.observeFor(12*time.Hour, live(1, 300, 0.75), live(2, 320, 0.8), live(3, 280, 0.7))
	if id := w.replaced(o); id != 0 {
		t.Errorf("node %d is to be replaced, but all are equally slow", id)
	}
	wantUtilisation(t, o, 1) // 400 units/s by machines that can serve 400
	slowest := []heartbeat.NodeStatus{live(1, 300, 0.75), live(2, 100, 0.8), live(3, 280, 0.7)}
	if id := w.replaced(w.observeFor(5*time.Hour, slowest...)); id != 0 {
		t.Errorf("node %d is to be replaced after 5 hours", id)
	}
	if id := w.replaced(w.observeFor(2*time.Hour, slowest...)); id != 2 {
		t.Errorf("node %d is to be replaced after 7 hours, want 2", id)
	}
	// The speed can't be measured on an idle CPU.
	if id := w.replaced(w.observeFor(8*time.Hour, live(1, 3, 0.01), live(2, 1, 0.01), live(3, 2, 0.01))); id != 2 {
		t.Errorf("node %d is to be replaced after an idle night, want 2", id)
	}
	if id := w.replaced(w.observeFor(time.Hour, live(1, 300, 0.75), live(2, 320, 0.8), live(3, 280, 0.7))); id != 0 {
		t.Errorf("node %d is to be replaced, but it is as fast as the others again", id)
	}
}

// Copies of replicas make a datanode busy, but not slow.
func TestCopiesSlowNoDatanode(t *testing.T) {
	w := newWatcher()
	w.copies = map[metasrv.NodeID]int{2: 1}
	if id := w.replaced(w.observeFor(7*time.Hour, live(1, 400, 0.4), live(2, 100, 0.8), live(3, 400, 0.4))); id != 0 {
		t.Errorf("node %d is to be replaced, but it copies replicas", id)
	}
}

// Work of some minutes, such as a compaction, changes neither the load history nor the forecast.
func TestCompactionIsNoLoad(t *testing.T) {
	w := newWatcher()
	wantUtilisation(t, w.observeFor(time.Hour, live(1, 400, 0.4), live(2, 400, 0.4), live(3, 400, 0.4)), 0.4)
	wantUtilisation(t, w.observeFor(15*time.Minute, live(1, 400, 0.9), live(2, 400, 0.4), live(3, 400, 0.4)), 0.4)
	wantUtilisation(t, w.observeFor(15*time.Minute, live(1, 400, 0.9), live(2, 400, 0.9), live(3, 400, 0.9)), 0.4)
}

// Time in which a datanode was absent doesn't count as slow or failing.
func TestTimeOfAnAbsentDatanode(t *testing.T) {
	w := newWatcher()
	fast, slower := []heartbeat.NodeStatus{live(1, 400, 0.4), live(3, 400, 0.4), live(4, 400, 0.4)}, live(2, 100, 0.8)
	w.observeFor(4*time.Hour, append(fast, slower)...)
	w.observeFor(4*time.Hour, fast...)
	if id := w.replaced(w.observeFor(4*time.Hour, append(fast, slower)...)); id != 0 {
		t.Errorf("node %d is to be replaced, but it was slow for 4 hours only since it came back", id)
	}

	w = newWatcher()
	failing, fine := live(2, 400, 0.4), live(2, 400, 0.4)
	failing.Unable = "input/output error"
	var o clusterObservation
	for range 3 {
		w.observeFor(10*time.Minute, append(fast, failing)...)
		o = w.observeFor(90*time.Minute, append(fast, fine)...)
	}
	if id := w.replaced(o); id != 0 {
		t.Errorf("node %d is to be replaced, but it has failed for 30 minutes only", id)
	}
	if id := w.replaced(w.observeFor(40*time.Minute, append(fast, failing)...)); id != 2 {
		t.Errorf("node %d is to be replaced after 70 minutes of failures, want 2", id)
	}
}

// A datanode without replicas has no load. It may stay so for days, because it is drained or
// because nothing is balanced.
func TestEmptyDatanodeHoldsNothingBack(t *testing.T) {
	w := newWatcher()
	report := w.loadHistory
	w.loadHistory = func(id metasrv.NodeID, now time.Time) history.Report {
		if id == 4 {
			return history.Report{}
		}
		return report(id, now)
	}
	w.termStart = noon.Add(-time.Hour)
	empty := live(4, 0, 0.01)
	o := w.observeFor(time.Hour, live(1, 400, 0.4), live(2, 400, 0.4), live(3, 400, 0.4), empty)
	if o.unusableReason != "" {
		t.Errorf("there is no advice, because %s", o.unusableReason)
	}
	wantUtilisation(t, o, 0.3)
	empty.Replicas = 1
	if o := w.observeFor(time.Minute, live(1, 400, 0.4), live(2, 400, 0.4), live(3, 400, 0.4), empty); o.unusableReason == "" {
		t.Error("there is advice, but nobody knows the load of a replica")
	}
}

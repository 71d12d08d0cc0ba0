package capacity

import (
	"iter"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// To save time, a SimulatedLoop does some work less often than Loop.
const (
	simulatedSamplePeriod = 5 * time.Minute
	// simulatedCalmPeriod is the time between two plans while no datanode is busy.
	simulatedCalmPeriod = time.Hour
	// simulatedRemovalPeriod is how often removals are considered.
	simulatedRemovalPeriod = 3 * time.Hour
)

// SimulatedLoop is the simulator's counterpart of Loop, in mode auto with the default settings. The
// caller supplies the time and the cluster, and decisions are kept in memory.
type SimulatedLoop struct {
	loop     *Loop
	cluster  SimulatedCluster
	settings decision.Settings
	recorder *history.SimulatedLoop
	heardAt  map[metasrv.NodeID]time.Time
	// decisions lists all decisions, newest first.
	decisions       []*metasrvpb.Decision
	downgradeReason string
}

// SimulatedCluster gives a SimulatedLoop what Loop reads from routes and reports.
type SimulatedCluster struct {
	Rules []placement.Rule
	// Replicas yields the replicas of a datanode.
	Replicas func(metasrv.NodeID) iter.Seq[SimulatedReplica]
	// CanDrain reports whether other datanodes may take all replicas of a datanode.
	CanDrain func(metasrv.NodeID) bool
}

// SimulatedReplica is a replica in the simulator.
type SimulatedReplica struct {
	Region metasrv.RegionID
	// Rules has indexes into SimulatedCluster.Rules.
	Rules             []int
	ReplicationFactor int
	Leads             bool
	Rates             heartbeat.Rates
	Bytes             float64
}

// NewSimulatedLoop returns a SimulatedLoop whose simulated leader term starts at now.
func NewSimulatedLoop(cluster SimulatedCluster, now time.Time) *SimulatedLoop {
	store := history.NewStore()
	loop := New(&control.Term{}, func(id metasrv.NodeID, now time.Time) history.Report {
		r := store.Node(id, now)
		if !isMultiple(now, simulatedRemovalPeriod) {
			r.Hours = nil
		}
		return r
	}, nil)
	loop.termStart, loop.minSamplePeriod = now, simulatedSamplePeriod
	settings := &metasrvpb.SchedulerSettings{Policies: []*metasrvpb.PolicySetting{{Policy: capacityPolicy, Mode: modeAuto}}}
	return &SimulatedLoop{
		loop: loop, cluster: cluster, settings: decision.WithDefaults(&storagepb.SchedulerRecord{Settings: settings}),
		recorder: history.NewSimulatedLoop(store, nil), heardAt: map[metasrv.NodeID]time.Time{},
	}
}

func isMultiple(t time.Time, period time.Duration) bool { return t.Truncate(period).Equal(t) }

// Observe records the load of the registered nodes in the minute before now, without planning.
func (s *SimulatedLoop) Observe(now time.Time, nodes []heartbeat.NodeStatus) {
	s.recorder.AddNodes(now.Unix(), nodes)
}

// Round must be called at each full minute. It returns a new decision or nil. The caller executes
// the decision, and then sets its State and EndedAtMs. copies counts the copies of each node.
func (s *SimulatedLoop) Round(now time.Time, nodes []heartbeat.NodeStatus, copies map[metasrv.NodeID]int) *metasrvpb.Decision {
	s.Observe(now, nodes)
	if !isMultiple(now, simulatedSamplePeriod) {
		return nil
	}
	s.loop.recordSample(now, nodes, copies)
	period := simulatedCalmPeriod
	for _, n := range nodes {
		if isLive(n) || s.heardAt[n.ID].IsZero() {
			s.heardAt[n.ID] = now
		}
		if n.Stat.GetCpuUsage() > scaleOutThreshold || s.loop.overloadedFor > 0 {
			period = s.loop.LoadWindow()
		}
	}
	if !isMultiple(now, period) || s.downgradeReason != "" {
		return nil
	}
	o, times := s.observeCluster(now, nodes), TimingOf(s.settings)
	if o.adviceBlocked {
		return nil
	}
	if _, why := o.judgeScaleOut(s.decisions, s.settings, now); why != "" {
		s.downgradeReason = "policy capacity only advises: " + why
		return nil
	}
	for _, a := range Decide(now, o.Cluster, times) {
		switch {
		case !canCoexistWithOpenDecisions(a.Kind, s.decisions) || times.inCooldown(now, a, s.decisions):
		case a.Kind == kindRemove && !s.cluster.CanDrain(a.Node):
			s.loop.noteRefusal(a.Node, now)
		case o.limitGrowth(&a, s.settings, s.decisions, now) == "":
			d := o.newDecision(a, now)
			d.State = stateRunning
			s.decisions = slices.Insert(s.decisions, 0, d)
			return d
		}
	}
	return nil
}

// DowngradeReason returns why the policy was switched to "advise" mode, or "".
func (s *SimulatedLoop) DowngradeReason() string { return s.downgradeReason }

func (s *SimulatedLoop) observeCluster(now time.Time, nodes []heartbeat.NodeStatus) clusterObservation {
	live := slices.DeleteFunc(slices.Clone(nodes), func(n heartbeat.NodeStatus) bool { return !isLive(n) })
	o := s.loop.buildObservation(now, TimingOf(s.settings), live)
	s.loop.trackOverload(&o, s.loop.LoadWindow())
	o.statuses = nodes
	for _, n := range nodes {
		if !isLive(n) {
			o.addSilentNode(n.ID, now.Sub(s.heardAt[n.ID]))
		}
	}
	o.survey = s.cluster.survey(now, o.Nodes, o.writeWeight)
	return o
}

func (c SimulatedCluster) survey(now time.Time, nodes []Node, writeWeight float64) survey {
	s, classes := newSurveyor(now, nodes, c.Rules), map[metasrv.TableID]*tableClass{}
	for _, n := range nodes {
		s.addNode(n, func(yield func(replica) bool) {
			for r := range c.Replicas(n.ID) {
				table := r.Region.Table()
				if classes[table] == nil {
					classes[table] = s.classOf(r.Rules, 0, 0, r.ReplicationFactor)
				}
				if !yield(replica{region: r.Region, class: classes[table], leads: r.Leads, reads: r.Rates.RCUs, writes: writeWeight * r.Rates.WCUs, bytes: r.Bytes}) {
					return
				}
			}
		})
	}
	return *s.finish()
}

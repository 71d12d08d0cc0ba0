package autoadmin

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/decision"
)

func TestSpread(t *testing.T) {
	nodes := []balance.Node{{Live: true, Utilisation: 0.6}, {Live: true, Utilisation: 0.2}, {Utilisation: 5}}
	b := utilisationStats(nodes, 0, 1)
	if b.FromUtilisation != 0.6 || b.ToUtilisation != 0.2 || math.Abs(b.MeanUtilisation-0.4) > 1e-9 || math.Abs(b.Spread-0.5) > 1e-9 {
		t.Errorf("balance %v", b)
	}
	if utilisationStats(nodes[2:], -1, -1) != nil {
		t.Error("no live node has a balance")
	}
}

// status returns a live datanode that can serve 1000 WCU/s, and serves some.
func status(id metasrv.NodeID, writes float64, change ...func(*heartbeat.NodeStatus)) heartbeat.NodeStatus {
	s := heartbeat.NodeStatus{
		ID: id, Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, State: metasrvpb.NodeState_NODE_STATE_LIVE, Heard: true,
		Record: &storagepb.NodeRecord{Incarnation: 1, Info: &metasrvpb.NodeInfo{
			KeepsLeases: true, Capacity: &metasrvpb.Capacity{RcusPerSecond: 1000, WcusPerSecond: 1000, DiskBytes: 500e9},
		}},
		Stat: &metasrvpb.NodeStat{CpuUsage: writes / 1000, DiskUsedBytes: 100e9}, Rates: heartbeat.Rates{WCUs: writes}, Period: time.Second,
	}
	for _, f := range change {
		f(&s)
	}
	return s
}

// rounds runs assess in simulated rounds.
type rounds struct {
	balancer
	now        time.Time
	procedures []*storagepb.ProcedureRecord
}

func newRounds() *rounds {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	return &rounds{balancer: newBalancer(10*time.Minute, now), now: now}
}

// pass assesses the same datanodes for some time, and returns the state of the last round.
func (r *rounds) pass(d time.Duration, statuses ...heartbeat.NodeStatus) (m *roundState) {
	for range d / samplePeriod {
		r.now = r.now.Add(samplePeriod)
		m = newRoundState(r.now, decision.WithDefaults(&storagepb.SchedulerRecord{Settings: &metasrvpb.SchedulerSettings{}}))
		m.procedures = r.procedures
		r.addNodes(m, statuses)
	}
	return m
}

func TestAssessLeavesNodesAlone(t *testing.T) {
	for why, change := range map[string]func(*heartbeat.NodeStatus){
		"belongs to a group": func(s *heartbeat.NodeStatus) { s.Record.Info.Group = "g" },
		"keeps no leases":    func(s *heartbeat.NodeStatus) { s.Record.Info.KeepsLeases = false },
		"is drained":         func(s *heartbeat.NodeStatus) { s.Record.Drain = metasrvpb.NodeDrain_NODE_DRAIN_DRAINING },
		reasonNotLive:        func(s *heartbeat.NodeStatus) { s.State = metasrvpb.NodeState_NODE_STATE_SUSPECT },
		reasonFailing:        func(s *heartbeat.NodeStatus) { s.Unable = "its disk is broken" },
	} {
		frontend := status(3, 0, func(s *heartbeat.NodeStatus) { s.Role = metasrvpb.NodeRole_NODE_ROLE_FRONTEND })
		m := newRounds().pass(time.Minute, status(1, 400), status(2, 400, change), frontend)
		if len(m.nodes) != 2 || m.nodes[1].Live || len(m.exclusionReasons) != 1 || !strings.HasPrefix(m.exclusionReasons[2], why) {
			t.Fatalf("%s: the nodes are %+v, and barred are %v", why, m.nodes, m.exclusionReasons)
		}
		if n := m.nodes[0]; !n.Live || n.Capacity != 1000 || n.Speed != 1 || math.Abs(n.Utilisation-0.4) > 0.01 || n.DiskMB != 500e3 || n.DiskUsedMB != 100e3 {
			t.Errorf("%s: the other datanode is %+v", why, n)
		}
	}
}

// The CPU usage of a datanode tells its speed, unless the datanode copies a replica.
func TestAssessEstimatesSpeeds(t *testing.T) {
	move := &storagepb.ProcedureRecord{Step: metasrvpb.ProcedureStep_PROCEDURE_STEP_CATCH_UP, Spec: &storagepb.ProcedureSpec{
		Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION, NodeId: 4, TargetNodeId: 3,
	}}
	for want, procedures := range map[float64][]*storagepb.ProcedureRecord{0.5: nil, 1: {move}} {
		r := newRounds()
		r.procedures = procedures
		m := r.pass(30*time.Minute, status(1, 400), status(2, 400), status(3, 400, func(s *heartbeat.NodeStatus) { s.Stat.CpuUsage *= 2 }))
		if m.nodes[0].Speed != 1 || math.Abs(m.nodes[2].Speed-want) > 0.05 {
			t.Errorf("with %d copies, the nodes are %+v, want the speed %g for the last", len(procedures), m.nodes, want)
		}
	}
}

func TestAssessNotesReturns(t *testing.T) {
	r := newRounds()
	registered := func(at time.Time) func(*heartbeat.NodeStatus) {
		return func(s *heartbeat.NodeStatus) { s.Record.RegisteredAtMs = at.UnixMilli() }
	}
	unheard := func(s *heartbeat.NodeStatus) { s.State, s.Heard = metasrvpb.NodeState_NODE_STATE_UNKNOWN, false }
	began := r.now
	lately, ahead := status(1, 0, registered(began.Add(-time.Minute))), status(2, 0, registered(began.Add(24*time.Hour)))
	r.pass(samplePeriod, lately, ahead, status(3, 0, unheard), status(4, 0, unheard))
	all := []heartbeat.NodeStatus{
		lately, ahead, status(3, 0), status(4, 0, func(s *heartbeat.NodeStatus) { s.Record.Incarnation++ }), status(5, 0, registered(r.now)),
	}
	m := r.pass(samplePeriod, all...)
	for i, want := range []struct {
		node     string
		returned int64
	}{
		{"has started before the term", began.Unix() - 60},
		{"has registered by a clock that was ahead", 0},
		{"is heard late", 0},
		{"has restarted before it was heard", r.now.Unix()},
		{"is new", 0},
	} {
		if n := m.nodes[i]; n.Returned != want.returned || n.OnProbation != (want.returned != 0) {
			t.Errorf("a datanode that %s is %+v, want a return at %d", want.node, n, want.returned)
		}
	}
	if m = r.pass(3*time.Minute, all[:4]...); m.nodes[3].OnProbation || len(r.availability) != 4 {
		t.Errorf("after 3 minutes and the removal of node 5, node 4 is %+v, and %d nodes are remembered", m.nodes[3], len(r.availability))
	}
}

// Among datanodes that state no size, one slow datanode is faulty, and several are smaller.
func TestAssessTellsSmallNodesFromSlowOnes(t *testing.T) {
	for name, test := range map[string]struct {
		cores uint32
		cpu   []float64
		slow  int
	}{
		"one":             {0, []float64{0.3, 0.3, 0.3, 0.3, 0.75}, 1},
		"two of a kind":   {0, []float64{0.3, 0.3, 0.3, 0.7, 0.75}, 0},
		"two with cores":  {4, []float64{0.3, 0.3, 0.3, 0.7, 0.75}, 2},
		"two and another": {0, []float64{0.3, 0.3, 0.3, 0.3, 0.55, 0.55, 0.9}, 1},
	} {
		var nodes []heartbeat.NodeStatus
		for i, cpu := range test.cpu {
			nodes = append(nodes, status(metasrv.NodeID(i+1), 300, func(s *heartbeat.NodeStatus) {
				s.Record.Info.Capacity, s.Stat.CpuUsage = &metasrvpb.Capacity{CpuCores: test.cores}, cpu
			}))
		}
		r, slow := newRounds(), 0
		m := r.pass(time.Hour, nodes...)
		if test.slow == 0 { // one of the small nodes restarts
			nodes[3].State = metasrvpb.NodeState_NODE_STATE_DOWN
			m = r.pass(time.Minute, nodes...)
		}
		for _, n := range m.nodes {
			if n.Live && n.Speed < 1 {
				slow++
			}
		}
		if first, last := m.nodes[0], m.nodes[len(nodes)-1]; slow != test.slow || last.Capacity*last.Speed > first.Capacity/2 {
			t.Errorf("%s: want %d slow nodes, and the last one half as strong at most: %+v", name, test.slow, m.nodes)
		}
	}
}

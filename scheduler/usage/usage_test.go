package usage

import (
	"math"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestCapacities(t *testing.T) {
	node := func(reads, writes, cpu float32) Datanode {
		return Datanode{Used: Measured{Reads: reads, Writes: writes, CPU: cpu}, Known: true}
	}
	limited := func(n Datanode, reads, writes, cores float64) Datanode {
		n.MaxReads, n.MaxWrites, n.Cores = reads, writes, cores
		return n
	}
	absent := func(n Datanode) Datanode { n.Absent = true; return n }
	for _, test := range []struct {
		name   string
		nodes  []Datanode
		want   []float64
		weight float64
		basis  CapacitySource
	}{
		{"no nodes", nil, nil, 1, Unknown},
		{"neither load nor capacity", []Datanode{node(0, 0, 0.1), node(0, 0, 0)}, []float64{0, 0}, 1, Unknown},
		{"reported", []Datanode{limited(node(1, 1, 0), 1000, 100, 0), limited(node(0, 0, 0), 2000, 200, 0)}, []float64{1000, 2000}, 10, Reported},
		{"one doesn't report it", []Datanode{limited(node(100, 0, 0), 1000, 1000, 0), node(300, 0, 0)}, []float64{800, 800}, 1, Assumed},
		{"by processors", []Datanode{node(100, 100, 0.2), node(0, 0, 0.2)}, []float64{500, 500}, 1, Processors},
		{"by cores", []Datanode{limited(node(100, 0, 0.1), 0, 0, 1), limited(node(300, 0, 0.1), 0, 0, 3)}, []float64{1000, 3000}, 1, Processors},
		{"by load alone", []Datanode{node(100, 0, 0.1), node(0, 0, 0)}, []float64{200, 200}, 1, Assumed},
		{"others don't count", []Datanode{node(100, 100, 0.2), absent(node(900, 0, 0))}, []float64{1000, 0}, 1, Processors},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := CapacitiesOf(test.nodes)
			if math.Abs(c.WriteWeight-test.weight) > 1e-6 || c.Basis != test.basis || (c.Missing != "") != (test.basis == Unknown) {
				t.Errorf("%+v, want weight %g and basis %d", c, test.weight, test.basis)
			}
			for i, want := range test.want {
				if math.Abs(c.Of[i]-want) > 0.01 {
					t.Errorf("node %d can do %f, want %f", i, c.Of[i], want)
				}
			}
		})
	}
}

// Queries that compute much for few rows explain why a datanode is busy. So it isn't slow.
func TestQueriesAreLoad(t *testing.T) {
	status := heartbeat.NodeStatus{
		ID: 1, State: metasrvpb.NodeState_NODE_STATE_LIVE, Stat: &metasrvpb.NodeStat{CpuUsage: 0.5},
		Rates: heartbeat.Rates{RCUs: 10, CCUs: 500}, ReadLoad: 500,
		Record: &storagepb.NodeRecord{Info: &metasrvpb.NodeInfo{Capacity: &metasrvpb.Capacity{RcusPerSecond: 1000, WcusPerSecond: 1000, CpuCores: 1}}},
	}
	u := NewSamples(time.Minute)
	u.Add(time.Now(), []heartbeat.NodeStatus{status}, nil)
	d := u.Datanode(status)
	c := CapacitiesOf([]Datanode{d})
	if speed, ok := c.Speed(0, d.Used); !ok || speed != 1 {
		t.Errorf("the speed of a datanode with queries is %g, known: %t", speed, ok)
	}
}

// Samples are forgotten after their time, and those with copies can be left out.
func TestSamples(t *testing.T) {
	now, u := time.Now(), NewSamples(time.Minute)
	add := func(after time.Duration, writes float64, copies int) {
		u.Add(now.Add(after), []heartbeat.NodeStatus{{
			ID: 1, State: metasrvpb.NodeState_NODE_STATE_LIVE, Stat: &metasrvpb.NodeStat{}, Rates: heartbeat.Rates{WCUs: writes},
		}}, map[metasrv.NodeID]int{1: copies})
	}
	mean := func(excludeCopying bool, want float32) {
		t.Helper()
		if got, ok := u.Mean(1, excludeCopying); !ok || got.Writes != want {
			t.Errorf("the mean is %+v, known: %t, want %g writes", got, ok, want)
		}
	}
	add(0, 10, 0)
	add(30*time.Second, 40, 1)
	mean(false, 25)
	mean(true, 10)
	add(time.Minute, 80, 0)
	mean(false, 60)
	u.Add(now.Add(2*time.Minute), nil, nil)
	if got, ok := u.Mean(1, false); ok {
		t.Errorf("after its silence, the mean of a datanode is %+v", got)
	}
}

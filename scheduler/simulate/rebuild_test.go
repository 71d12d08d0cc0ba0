package simulate

import (
	"slices"
	"testing"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler"
)

// lossScenario has regions of 10 GB on equal nodes, which copy 50 MB/s.
func lossScenario(nodes int, regions [][]int, events ...Event) *Scenario {
	s := &Scenario{Step: 10, Duration: 3 * hour, CopyMBps: 50, Nodes: slices.Repeat([]Node{{Capacity: 1000}}, nodes), Events: events}
	for _, replicas := range regions {
		s.Regions = append(s.Regions, Region{MB: 10_000, Replicas: replicas})
	}
	return s
}

// One of 100 nodes is lost with 1,000 regions, whose other replicas are where the scheduler has
// placed them.
func TestRepairTime(t *testing.T) {
	nodes := make([]scheduler.NodeLoad, 100)
	for i := range nodes {
		nodes[i] = scheduler.NodeLoad{ID: metasrv.NodeID(i), State: metasrvpb.NodeState_NODE_STATE_LIVE}
	}
	var regions [][]int
	for table := range uint64(50) {
		placed, err := scheduler.Policy{}.Place(nodes, scheduler.Request{Regions: 1000, Replicas: 2, Rotation: table})
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range placed {
			nodes[r[0].Node].Replicas++
			nodes[r[1].Node].Replicas++
			if r[0].Node == 0 || r[1].Node == 0 {
				regions = append(regions, []int{int(r[0].Node), int(r[1].Node)})
			}
		}
	}
	p, at := newSimulation(lossScenario(100, regions, Event{Kind: EventLose})), int64(0)
	for short := 1; short > 0 && at < 10*hour; at += p.scenario.Step {
		p.step(at)
		_, short = p.countLosses()
	}
	took, ideal := float64(at-rebuildAfter), float64(len(regions))*10_000/(99*50/2.0)
	t.Logf("%d regions took %.0f minutes, %.2f times the %.0f minutes that the bandwidth allows", len(regions), took/60, took/ideal, ideal/60)
	if took > 1.5*ideal {
		t.Error("the repair is too slow")
	}
}

func TestLostRegionsAreCounted(t *testing.T) {
	regions := [][]int{{0, 1}, {1, 0}, {0, 2}, {0, 2, 3}}
	for kind, want := range map[Event][2]int{{Kind: EventLose, Node: 1}: {2, 1}, {Kind: EventRestart, Node: 1, For: hour}: {0, 0}} {
		if r := Play(lossScenario(4, regions, Event{Kind: EventLose}, kind), nil); [2]int{r.LostRegions, r.ShortRegions} != want {
			t.Errorf("after %+v, %d regions are lost and %d short, want %v", kind, r.LostRegions, r.ShortRegions, want)
		}
	}
}

package scheduler

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// With which datanodes does a datanode share its regions? They get its leaders when it fails, and
// they are the only sources of its repair. No single one gets more than half.
func TestCopysets(t *testing.T) {
	for _, c := range []struct {
		nodes, zones, tables, regions, replicas int
		noise                                   float64 // of the CPU usage, between two tables
	}{
		{12, 1, 1, 240, 2, 0.05}, {12, 3, 1, 240, 3, 0.05}, {100, 1, 1, 1000, 2, 0.05}, {100, 1, 5, 1000, 2, 0}, {100, 1, 5, 1000, 2, 0.05},
		{100, 1, 300, 16, 2, 0.05}, {100, 3, 300, 16, 2, 0.05}, {99, 3, 200, 16, 3, 0.05},
		{4, 1, 1, 12, 2, 0}, {6, 3, 1, 12, 3, 0}, {4, 2, 1, 16, 2, 0}, {9, 3, 1, 27, 3, 0}, {6, 1, 300, 1, 2, 0}, {12, 3, 400, 1, 3, 0}, {9, 3, 100, 3, 3, 0},
	} {
		random, nodes := rand.New(rand.NewPCG(1, 1)), make([]NodeLoad, c.nodes)
		for i := range nodes {
			nodes[i] = NodeLoad{
				ID: metasrv.NodeID(i + 1), Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, State: metasrvpb.NodeState_NODE_STATE_LIVE,
				Zone: fmt.Sprint(i % c.zones), Measured: true,
			}
		}
		shared, most := map[[2]metasrv.NodeID]int{}, 0
		for table := range c.tables {
			for i := range nodes {
				nodes[i].CPU = 0.3 + c.noise*random.Float64()
			}
			placed, err := Policy{}.Place(nodes, Request{Regions: c.regions, Replicas: c.replicas, Rotation: uint64(table)})
			if err != nil {
				t.Fatal(err)
			}
			for _, region := range placed {
				nodes[region[0].Node-1].Leaders++
				for i, a := range region {
					nodes[a.Node-1].Replicas++
					for _, b := range region[:i] {
						pair := [2]metasrv.NodeID{min(a.Node, b.Node), max(a.Node, b.Node)}
						shared[pair]++
						most = max(most, shared[pair])
					}
				}
			}
		}
		each, tell := c.tables*c.regions*c.replicas/c.nodes, t.Logf
		if 2*most > each {
			tell = t.Errorf
		}
		tell("%+v: a datanode has %d replicas and %.1f partners; %d of %d pairs share regions, up to %d",
			c, each, 2*float64(len(shared))/float64(c.nodes), len(shared), c.nodes*(c.nodes-1)/2, most)
	}
}

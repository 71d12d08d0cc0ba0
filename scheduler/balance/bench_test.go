package balance

import (
	"math/rand/v2"
	"testing"

	"github.com/metasrv/metasrv/scheduler/load"
)

// largeCluster returns a cluster of 1,000 nodes and 1,000,000 regions with two replicas.
func largeCluster() *Cluster {
	const nodes, regions = 1000, 1_000_000
	c := cluster(nodes)
	r := rand.New(rand.NewPCG(1, 2))
	// The regions share 100 histories, because a million would take too long to build.
	kinds := make([]load.History, 100)
	for i := range kinds {
		for k := range int64(50) {
			kinds[i].Observe(now+k*13*load.Window, load.Load{Write: r.Float32() / 4, Read: r.Float32() / 4})
		}
	}
	c.Regions = make([]Region, 0, regions)
	histories, replicas := make([]load.History, regions), make([]int, 2*regions)
	for i := range regions {
		histories[i] = kinds[r.IntN(len(kinds))]
		on := replicas[2*i : 2*i+2]
		on[0] = r.IntN(nodes)
		on[1] = (on[0] + 1 + r.IntN(nodes-1)) % nodes
		c.Regions = append(c.Regions, Region{Replicas: on, MB: 1000, History: &histories[i]})
	}
	for i := range c.Nodes {
		c.Nodes[i].Capacity = 500 + 500*r.Float64()
	}
	return c
}

func BenchmarkPlan(b *testing.B) { benchmarkPlan(b, largeCluster()) }

func BenchmarkPlanWithManyClasses(b *testing.B) {
	c := largeCluster()
	addTenants(c, 10)
	benchmarkPlan(b, c)
}

func benchmarkPlan(b *testing.B, c *Cluster) {
	b.Helper()
	b.ReportAllocs()
	for b.Loop() {
		decisions, _ := Plan(now+51*13*load.Window, c)
		b.ReportMetric(float64(len(decisions)), "decisions")
	}
}

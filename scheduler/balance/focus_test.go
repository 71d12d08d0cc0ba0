package balance

import (
	"strconv"
	"testing"
)

// addTenants labels each size nodes with a tenant, and adds a rule for each tenant.
func addTenants(c *Cluster, size int) {
	for i := range c.Nodes {
		c.Nodes[i].Labels = map[string]string{"tenant": strconv.Itoa(i / size)}
		if i%size == 0 {
			c.Rules = append(c.Rules, Rule{Require: c.Nodes[i].Labels})
		}
	}
}

// Each of 100 tenants has two nodes, and both of its regions on the first.
func TestManyClassesTakeTurns(t *testing.T) {
	c := cluster(200)
	addTenants(c, 2)
	for i := range 200 {
		c.Regions = append(c.Regions, Region{Replicas: []int{i / 2 * 2}, MB: 1000, History: history(300, 0), Rules: []int{i / 2}})
	}
	served := map[int]bool{}
	for round := range int64(12) {
		p := newPlan(now+round*defaultPlanInterval, c)
		if len(p.hotAndColdNodes) > maxFocusNodes {
			t.Fatalf("a plan compares %d nodes, want at most %d", len(p.hotAndColdNodes), maxFocusNodes)
		}
		for _, m := range p.moves {
			served[m.from] = true
		}
	}
	if len(served) != 100 {
		t.Errorf("%d of 100 tenants had a move in two hours", len(served))
	}
}

func TestPeriodicPlansExamineAllRegions(t *testing.T) {
	p := plan{cluster: &Cluster{Regions: make([]Region, maxExaminedRegions)}, hotAndColdNodes: []int{0}}
	p.meanReplicas = maxExaminedRegions
	offsets := map[int]bool{}
	for range 12 {
		p.now += defaultPlanInterval
		first, _ := p.sampleRegions()
		offsets[first] = true
	}
	if len(offsets) != 2 {
		t.Errorf("the samples begin at %v, want 0 and 1", offsets)
	}
}

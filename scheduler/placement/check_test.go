package placement

import "testing"

func TestCheck(t *testing.T) {
	in := func(zone string) map[string]string { return map[string]string{"zone": zone} }
	c := New([]Node{
		{Labels: in("a"), Available: true},
		{Labels: in("a"), Available: true},
		{Labels: in("b"), Available: true},
		{Labels: in("x"), Available: true},
		{Labels: in("b"), Draining: true},
		{Labels: in("b"), Available: true, Disk: 100, DiskUsed: 80},
		{Labels: in("b"), Available: true, Disk: 100, DiskUsed: 90},
	}, []Rule{{Forbid: in("x")}, {Leaders: true, Require: in("a")}})
	for name, test := range map[string]struct {
		replicas []int
		change   Change
		want     Effect
		allowed  bool
	}{
		"another zone":         {[]int{0}, Add(2), Effect{}, true},
		"the same zone":        {[]int{0}, Add(1), Effect{Violates: Zones}, false},
		"a forbidden zone":     {[]int{0}, Add(3), Effect{Violates: LabelRules}, false},
		"a drained node":       {[]int{0}, Add(4), Effect{Violates: NoDrain}, false},
		"a nearly full disk":   {[]int{0}, Add(5), Effect{Violates: DiskHeadroom}, false},
		"a full disk":          {[]int{0}, Add(6), Effect{Violates: DiskHeadroom | DiskSpace}, false},
		"a wrong leader":       {[]int{0, 2}, Lead(2), Effect{Violates: LeaderRules}, false},
		"the right leader":     {[]int{2, 0}, Lead(0), Effect{Corrects: LeaderRules}, true},
		"a rule before a zone": {[]int{0, 3}, Move(3, 1), Effect{Violates: Zones, Corrects: LabelRules}, true},
	} {
		got := c.Check(&Region{Rules: []int{0, 1}, Replicas: test.replicas, Size: 10}, test.change)
		if got != test.want || got.Allowed() != test.allowed {
			t.Errorf("%s: %+v, allowed %t; want %+v, %t", name, got, got.Allowed(), test.want, test.allowed)
		}
	}
}

func TestViolatedAndObstacle(t *testing.T) {
	a := map[string]string{"zone": "a"}
	c := New([]Node{
		{Labels: a, Available: true, Capacity: Throughput{RCUs: 10}, Reserved: Throughput{RCUs: 11}},
		{Labels: map[string]string{"zone": "b"}, Available: true},
		{Labels: a},
	}, []Rule{{Require: a}})
	r := &Region{Rules: []int{0}, Replicas: []int{0, 1}, Reserved: Throughput{RCUs: 1}}
	if got := c.Violated(r); got != LabelRules|Reservations {
		t.Errorf("violated: %v", got)
	}
	if got := c.Obstacle(r, 0); got != "2 replicas need as many live datanodes with zone=a, but there are only 1" {
		t.Errorf("obstacle: %q", got)
	}
	if !c.Nodes[0].Overbooked() || c.Nodes[1].Overbooked() {
		t.Error("only the first node should be overbooked")
	}
}

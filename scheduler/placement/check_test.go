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
		want     ChangeEffect
		allowed  bool
	}{
		"another zone":         {[]int{0}, AddReplica(2), ChangeEffect{}, true},
		"the same zone":        {[]int{0}, AddReplica(1), ChangeEffect{Violates: Zones}, false},
		"a forbidden zone":     {[]int{0}, AddReplica(3), ChangeEffect{Violates: LabelRules}, false},
		"a drained node":       {[]int{0}, AddReplica(4), ChangeEffect{Violates: NotDraining}, false},
		"a nearly full disk":   {[]int{0}, AddReplica(5), ChangeEffect{Violates: DiskHeadroom}, false},
		"a full disk":          {[]int{0}, AddReplica(6), ChangeEffect{Violates: DiskHeadroom | DiskSpace}, false},
		"a wrong leader":       {[]int{0, 2}, TransferLeader(2), ChangeEffect{Violates: LeaderRules}, false},
		"the right leader":     {[]int{2, 0}, TransferLeader(0), ChangeEffect{Corrects: LeaderRules}, true},
		"a rule before a zone": {[]int{0, 3}, MoveReplica(3, 1), ChangeEffect{Violates: Zones, Corrects: LabelRules}, true},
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
	if got := c.Violations(r); got != LabelRules|Reservations {
		t.Errorf("violated: %v", got)
	}
	if got := c.UnsatisfiableReason(r, 0); got != "2 replicas need as many live datanodes with zone=a, but there are only 1" {
		t.Errorf("obstacle: %q", got)
	}
	if !c.Nodes[0].IsOverbooked() || c.Nodes[1].IsOverbooked() {
		t.Error("only the first node should be overbooked")
	}
}

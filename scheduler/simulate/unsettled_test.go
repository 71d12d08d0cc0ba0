package simulate

import "testing"

// Three nodes are at 70 %. The fourth has one region, which takes 30 % for 5 of every 10 minutes.
func TestNodeWithRestlessLoadGetsReplicas(t *testing.T) {
	s := emptyCluster(4, 6*hour, 4*hour)
	s.Series["restless"] = pulse(60, 10, 2, 7, 0)
	for i := range 60 {
		s.Regions = append(s.Regions, Region{MB: 1000, Replicas: []int{i % 3}, Write: flatLoad(35)})
	}
	s.Regions = append(s.Regions, Region{Table: 1, MB: 1000, Replicas: []int{3}, Write: []Part{{Series: "restless", Scale: 300}}})
	if got := len(movesWhere(balanced(s), func(e Entry) bool { return e.To == 3 })); got < 6 {
		t.Errorf("the fourth node got %d replicas, want at least 6", got)
	}
}

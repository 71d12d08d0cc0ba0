package simulate

import (
	"slices"

	"github.com/metasrv/metasrv/scheduler/balance"
)

const (
	countPolicyPeriod = 600
	// countPolicyMaxMoves is the maximum number of replica moves that BalanceByCount starts per
	// round.
	countPolicyMaxMoves = 2
)

// BalanceByCount is a baseline policy that ignores load and only equalizes the replica and leader
// counts of the nodes.
func BalanceByCount(at int64, c *balance.Cluster) []balance.Decision {
	if at%countPolicyPeriod != 0 {
		return nil
	}
	t := newNodeCounts(c)
	var decided []balance.Decision
	for range countPolicyMaxMoves {
		if d, ok := t.pickMove(); ok {
			decided = append(decided, d)
		}
	}
	for {
		d, ok := t.pickLeaderTransfer()
		if !ok {
			return decided
		}
		decided = append(decided, d)
	}
}

// nodeCounts holds the replica and leader count of each node.
type nodeCounts struct {
	cluster           *balance.Cluster
	live              []int
	replicas, leaders []int
	busy              []bool
}

func newNodeCounts(c *balance.Cluster) *nodeCounts {
	t := &nodeCounts{
		cluster: c, replicas: make([]int, len(c.Nodes)), leaders: make([]int, len(c.Nodes)), busy: make([]bool, len(c.Regions)),
	}
	for i, n := range c.Nodes {
		if n.Live {
			t.live = append(t.live, i)
		}
	}
	for _, r := range c.Regions {
		for k, n := range r.Replicas {
			t.replicas[n]++
			if k == 0 {
				t.leaders[n]++
			}
		}
	}
	for _, d := range c.Pending {
		t.busy[d.Region] = true
		if d.Op == balance.Move {
			t.replicas[d.From]--
		}
		if d.Op != balance.Lead {
			t.replicas[d.To]++
		}
	}
	return t
}

// pickMove picks a replica to move from the node with the most replicas to the node with the
// fewest.
func (t *nodeCounts) pickMove() (balance.Decision, bool) {
	byReplicas := func(a, b int) int { return t.replicas[a] - t.replicas[b] }
	from, to := slices.MaxFunc(t.live, byReplicas), slices.MinFunc(t.live, byReplicas)
	if t.replicas[from]-t.replicas[to] < 2 {
		return balance.Decision{}, false
	}
	for i, r := range t.cluster.Regions {
		if !t.busy[i] && slices.Contains(r.Replicas, from) && !slices.Contains(r.Replicas, to) {
			t.busy[i] = true
			t.replicas[from]--
			t.replicas[to]++
			return balance.Decision{Op: balance.Move, Region: i, From: from, To: to, Why: "even numbers of replicas"}, true
		}
	}
	return balance.Decision{}, false
}

// pickLeaderTransfer picks a leader transfer to a node that leads at least two fewer regions than
// the current leader's node.
func (t *nodeCounts) pickLeaderTransfer() (balance.Decision, bool) {
	for i, r := range t.cluster.Regions {
		for _, to := range r.Replicas[min(1, len(r.Replicas)):] {
			if !t.busy[i] && t.leaders[r.Replicas[0]]-t.leaders[to] >= 2 {
				t.busy[i] = true
				t.leaders[r.Replicas[0]]--
				t.leaders[to]++
				return balance.Decision{Op: balance.Lead, Region: i, From: r.Replicas[0], To: to, Why: "even numbers of leaders"}, true
			}
		}
	}
	return balance.Decision{}, false
}

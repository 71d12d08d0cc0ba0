package simulate

import (
	"slices"

	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/placement"
)

const (
	countPolicyPeriod = 600
	// countPolicyMaxMoves is the maximum number of replica moves that BalanceByCount starts per
	// round.
	countPolicyMaxMoves = 2
)

// BalanceByCount is a baseline policy that ignores load and only equalizes the replica and leader
// counts of the nodes. It adds no violation of a placement rule or a failure domain.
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
	constraints       *placement.Cluster
	live              []int
	replicas, leaders []int
	regionsByNode     [][]int
	busy              []bool
}

func newNodeCounts(c *balance.Cluster) *nodeCounts {
	t := &nodeCounts{
		cluster: c, constraints: labelChecker(c), regionsByNode: make([][]int, len(c.Nodes)),
		replicas: make([]int, len(c.Nodes)), leaders: make([]int, len(c.Nodes)), busy: make([]bool, len(c.Regions)),
	}
	for i, n := range c.Nodes {
		if n.Live {
			t.live = append(t.live, i)
		}
	}
	for i, r := range c.Regions {
		for k, n := range r.Replicas {
			t.regionsByNode[n] = append(t.regionsByNode[n], i)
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

// allows reports whether a region is free for a change, and the change violates nothing.
func (t *nodeCounts) allows(region int, change placement.Change) bool {
	r := &t.cluster.Regions[region]
	return !t.busy[region] && t.constraints.Check(&placement.Region{Rules: r.Rules, Replicas: r.Replicas}, change).Violates == 0
}

// pickMove picks a replica to move from the node with the most replicas to the node with the
// fewest, among the nodes between which a move is allowed.
func (t *nodeCounts) pickMove() (balance.Decision, bool) {
	sources := slices.SortedStableFunc(slices.Values(t.live), func(a, b int) int { return t.replicas[b] - t.replicas[a] })
	targets := slices.SortedStableFunc(slices.Values(t.live), func(a, b int) int { return t.replicas[a] - t.replicas[b] })
	for _, from := range sources {
		for _, to := range targets {
			if t.replicas[from]-t.replicas[to] < 2 {
				break
			}
			for _, i := range t.regionsByNode[from] {
				if !slices.Contains(t.cluster.Regions[i].Replicas, to) && t.allows(i, placement.MoveReplica(from, to)) {
					t.busy[i] = true
					t.replicas[from]--
					t.replicas[to]++
					return balance.Decision{Op: balance.Move, Region: i, From: from, To: to, Why: "even numbers of replicas"}, true
				}
			}
		}
	}
	return balance.Decision{}, false
}

// pickLeaderTransfer picks a leader transfer to a node that leads at least two fewer regions than
// the current leader's node.
func (t *nodeCounts) pickLeaderTransfer() (balance.Decision, bool) {
	for i, r := range t.cluster.Regions {
		for _, to := range r.Replicas[min(1, len(r.Replicas)):] {
			if t.leaders[r.Replicas[0]]-t.leaders[to] >= 2 && t.allows(i, placement.TransferLeader(to)) {
				t.busy[i] = true
				t.leaders[r.Replicas[0]]--
				t.leaders[to]++
				return balance.Decision{Op: balance.Lead, Region: i, From: r.Replicas[0], To: to, Why: "even numbers of leaders"}, true
			}
		}
	}
	return balance.Decision{}, false
}

package balance

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
)

// maxEvenedMB is the largest shared region that moves only to even the counts. Its requests wait
// while the next owner opens it.
const maxEvenedMB = 64

// balanceOwnerCounts is balanceLeaderCounts for regions in shared stores. They have no followers,
// so they move.
func (p *plan) balanceOwnerCounts() {
	stores := map[metasrv.StoreID][]int{}
	for i := range p.nodes {
		if n := &p.cluster.Nodes[i]; n.SharedStore != 0 && n.Live {
			stores[n.SharedStore] = append(stores[n.SharedStore], i)
		}
	}
	for _, store := range slices.Sorted(maps.Keys(stores)) {
		for _, from := range stores[store] {
			p.moveSurplusRegions(from, stores[store])
		}
	}
}

// ownedPerCapacity returns how many regions a node would own for its capacity, with added more.
func (p *plan) ownedPerCapacity(node, added int) float64 {
	return float64(p.nodes[node].leaders+added) / max(float64(p.nodes[node].capacity), 1e-9)
}

// moveSurplusRegions moves regions of a node to those among nodes that own fewer.
func (p *plan) moveSurplusRegions(from int, nodes []int) {
	var targets []int
	ownsFewer := func(to int) bool {
		return p.ownedPerCapacity(to, 1) <= p.ownedPerCapacity(from, -1) &&
			p.ownedPerCapacity(to, 0)*(1+2*leaderImbalanceTolerance) < p.ownedPerCapacity(from, 0)
	}
	for _, to := range nodes {
		if ownsFewer(to) {
			targets = append(targets, to)
		}
	}
	if len(targets) == 0 {
		return
	}
	examined := 0
	for _, region := range p.regionsOn(from) {
		r := &p.cluster.Regions[region]
		if p.frozenRegions[region] || r.MB > maxEvenedMB || p.inMoveCooldown(r, 0) {
			continue
		}
		if examined++; examined > maxCandidates || !slices.ContainsFunc(targets, ownsFewer) {
			return
		}
		if p.nodes[from].copies >= p.limits.Copies {
			p.deferred = true
			return
		}
		l := p.replicaLoadDelta(r, 0)
		slices.SortStableFunc(targets, func(a, b int) int { return cmp.Compare(p.ownedPerCapacity(a, 1), p.ownedPerCapacity(b, 1)) })
		for _, to := range targets {
			switch {
			case p.frozenRegions[region], !ownsFewer(to), !p.isEligibleTarget(r, from, to):
			case !p.idle && (p.loadShiftCost(from, to, &l) > p.leaderTransferPrice()/2 || p.raisesPeak(from, to, &l)):
			case !p.isBelowCopyLimit(from, to):
				p.deferred = true
			default:
				p.addMoveDecision(&correctiveMove{region: region, from: from, to: to}, PolicyBalance, fmt.Sprintf(
					"node %d owns %d of the shared regions, and node %d only %d", p.nodeID(from), p.nodes[from].leaders, p.nodeID(to), p.nodes[to].leaders))
			}
		}
	}
}

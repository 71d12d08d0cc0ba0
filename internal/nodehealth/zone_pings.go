package nodehealth

import (
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
)

// zonePair has the names of two zones, sorted.
type zonePair [2]string

func pairOf(a, b string) zonePair { return zonePair{min(a, b), max(a, b)} }

// zonePings sums up the pings between the datanodes of different zones.
type zonePings struct {
	// silent has the zones with a silent link between them, and failed those with a failed link.
	silent, failed map[zonePair]bool
	// working has the zones in which two neighbours by id reach each other.
	working map[zonePair]bool
	// witnesses has the ends of the silent links, by their own zone and the zone of the other end.
	// A node that has lost links within its zone is no witness.
	witnesses map[[2]string]map[metasrv.NodeID]bool
	// sizes has the number of pinging datanodes in each zone.
	sizes map[string]int
}

// ring returns the nodes that ping each other, sorted.
func (r Reports) ring() []metasrv.NodeID {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.Nodes)), func(id metasrv.NodeID) bool { return !r.isPinged(r.Nodes[id]) })
}

// pingsBetweenZones sums up the silent links, and the links between neighbours. It ignores nodes
// without a zone.
func (r Reports) pingsBetweenZones(silent []Link) zonePings {
	p := zonePings{
		silent: map[zonePair]bool{}, failed: map[zonePair]bool{}, working: map[zonePair]bool{},
		witnesses: map[[2]string]map[metasrv.NodeID]bool{}, sizes: map[string]int{},
	}
	isSilent := map[path]bool{}
	hasLocalFault := map[metasrv.NodeID]bool{}
	for _, l := range silent {
		from, to := r.Nodes[l.From.Node].Zone, r.Nodes[l.To].Zone
		switch {
		case from == "" || to == "":
		case from == to:
			hasLocalFault[l.From.Node] = true
			hasLocalFault[l.To] = true
		default:
			pair := pairOf(from, to)
			p.silent[pair] = true
			p.failed[pair] = p.failed[pair] || r.hasFailed(l)
			isSilent[path{l.From.Node, l.To}] = true
			isSilent[path{l.To, l.From.Node}] = true
		}
	}
	if len(p.silent) == 0 {
		return p
	}
	for link := range isSilent {
		side := [2]string{r.Nodes[link.from].Zone, r.Nodes[link.to].Zone}
		if p.witnesses[side] == nil {
			p.witnesses[side] = map[metasrv.NodeID]bool{}
		}
		if !hasLocalFault[link.from] {
			p.witnesses[side][link.from] = true
		}
	}
	ring := r.ring()
	for i, id := range ring {
		zone := r.Nodes[id].Zone
		if zone == "" {
			continue
		}
		p.sizes[zone]++
		for distance := 1; distance <= pingDistance; distance++ {
			peer := ring[(i+distance)%len(ring)]
			if other := r.Nodes[peer].Zone; other != "" && other != zone && !isSilent[path{id, peer}] {
				p.working[pairOf(zone, other)] = true
			}
		}
	}
	return p
}

// areApart reports whether all known links between two zones are silent.
func (p zonePings) areApart(pair zonePair) bool { return p.silent[pair] && !p.working[pair] }

// showFailedLink reports whether two zones are apart, and no single node or zone explains that.
func (p zonePings) showFailedLink(pair zonePair) bool {
	a, b := pair[0], pair[1]
	return p.areApart(pair) && p.failed[pair] && p.hasWitnesses(a, b) && p.hasWitnesses(b, a) && p.hasDetour(a, b) && p.hasDetour(b, a)
}

// hasWitnesses reports whether several nodes of a zone have lost the other zone, or its only node.
func (p zonePings) hasWitnesses(zone, other string) bool {
	return len(p.witnesses[[2]string{zone, other}]) >= min(minWitnesses, p.sizes[zone])
}

// hasDetour reports whether a zone reaches a third zone that has not lost the other zone. With many
// zones, the third zone may have no neighbours in the other zone.
func (p zonePings) hasDetour(zone, other string) bool {
	for third := range p.sizes {
		if p.working[pairOf(zone, third)] && !p.areApart(pairOf(third, other)) {
			return true
		}
	}
	return false
}

// isOnlyFailure reports whether two zones are apart, and neither has lost a further zone. A
// confirmed failure then lasts, even while the third zone or some witnesses are down.
func (p zonePings) isOnlyFailure(pair zonePair) bool {
	for other := range p.silent {
		sharesZone := slices.Contains(pair[:], other[0]) || slices.Contains(pair[:], other[1])
		if other != pair && sharesZone && p.areApart(other) {
			return false
		}
	}
	return p.areApart(pair)
}

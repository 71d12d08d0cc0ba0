package nodehealth

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
)

// ZoneLink is the network between two zones that don't reach each other, while a third zone reaches
// both.
type ZoneLink struct {
	// Zones is sorted.
	Zones [2]string
	// Since and lastSeen are the first and the last judgment with the symptom.
	Since, lastSeen time.Time
	confirmed       bool
}

// zoneVerdict is the verdict on the links between zones.
type zoneVerdict struct {
	// failed also has the links that are not confirmed yet.
	failed map[zonePair]ZoneLink
	// probations has the time until which each zone gets no leaders.
	probations map[string]time.Time
	// zoneOf has the zone of each datanode in these zones.
	zoneOf map[metasrv.NodeID]string
}

// judgeZoneLinks returns the verdict that follows the previous one. silent has the silent links.
func (r Reports) judgeZoneLinks(previous zoneVerdict, silent []Link) zoneVerdict {
	z := zoneVerdict{failed: map[zonePair]ZoneLink{}, probations: map[string]time.Time{}, zoneOf: map[metasrv.NodeID]string{}}
	for pair, l := range previous.failed {
		// New neighbours look connected until they have reported their first pings.
		if l.confirmed && r.Now.Sub(l.lastSeen) < clearTime+r.maxAge() {
			z.failed[pair] = l
		}
	}
	pings := r.pingsBetweenZones(silent)
	for pair := range pings.silent {
		l := previous.failed[pair]
		if !pings.showFailedLink(pair) && (!l.confirmed || !pings.isOnlyFailure(pair)) {
			continue
		}
		l.Zones = pair
		l.Since = cmp.Or(l.Since, r.Now)
		l.lastSeen = r.Now
		l.confirmed = l.confirmed || r.Now.Sub(l.Since) >= r.maxAge()
		z.failed[pair] = l
	}
	for zone, until := range previous.probations {
		if r.Now.Before(until) {
			z.probations[zone] = until
		}
	}
	for _, l := range z.confirmedLinks() {
		for _, zone := range l.Zones {
			z.probations[zone] = r.Now.Add(minProbation)
		}
	}
	for id, n := range r.Nodes {
		if _, isAvoided := z.probations[n.Zone]; isAvoided {
			z.zoneOf[id] = n.Zone
		}
	}
	return z
}

// confirmedLinks returns the confirmed links, sorted.
func (z zoneVerdict) confirmedLinks() []ZoneLink {
	links := slices.DeleteFunc(slices.Collect(maps.Values(z.failed)), func(l ZoneLink) bool { return !l.confirmed })
	slices.SortFunc(links, func(a, b ZoneLink) int { return slices.Compare(a.Zones[:], b.Zones[:]) })
	return links
}

// unexplained returns the links that don't cross a failed link between zones. The zone of a
// frontend is unknown, so each of its links into these zones may cross it.
func (z zoneVerdict) unexplained(r Reports, links []Link) []Link {
	ends := map[string]bool{}
	for pair := range z.failed {
		ends[pair[0]] = true
		ends[pair[1]] = true
	}
	return slices.DeleteFunc(slices.Clone(links), func(l Link) bool {
		to := r.Nodes[l.To].Zone
		if l.From.Node == 0 {
			return ends[to]
		}
		_, crosses := z.failed[pairOf(r.Nodes[l.From.Node].Zone, to)]
		return crosses
	})
}

// IsAtFailedZoneLink reports whether the zone of a node can't reach another zone.
func (v Verdict) IsAtFailedZoneLink(node metasrv.NodeID) bool {
	return slices.ContainsFunc(v.FailedZoneLinks, func(l ZoneLink) bool { return v.IsAtEndOf(l, node) })
}

// IsAtEndOf reports whether a node is in one of the zones of l, which is one of v.FailedZoneLinks.
func (v Verdict) IsAtEndOf(l ZoneLink, node metasrv.NodeID) bool {
	return slices.Contains(l.Zones[:], v.zones.zoneOf[node])
}

// NodesAtFailedZoneLinks returns the nodes for which IsAtFailedZoneLink is true, in any order.
func (v Verdict) NodesAtFailedZoneLinks() []metasrv.NodeID {
	nodes := slices.Collect(maps.Keys(v.zones.zoneOf))
	return slices.DeleteFunc(nodes, func(id metasrv.NodeID) bool { return !v.IsAtFailedZoneLink(id) })
}

// Separates reports whether a failed link between zones lies between two nodes.
func (v Verdict) Separates(a, b metasrv.NodeID) bool {
	return v.zones.failed[pairOf(v.zones.zoneOf[a], v.zones.zoneOf[b])].confirmed
}

// AvoidsZoneOf reports whether a node should get no region leaders, because its zone can't reach
// another zone, or couldn't a short time ago.
func (v Verdict) AvoidsZoneOf(node metasrv.NodeID) bool {
	_, isAvoided := v.zones.zoneOf[node]
	return isAvoided
}

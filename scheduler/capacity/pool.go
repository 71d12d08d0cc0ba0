package capacity

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	zoneLabel = "zone"
	// maxUnions limits the unions of overlapping pools, whose number can be exponential.
	maxUnions = 64
)

// selector describes the datanodes that a replica may use. The zero value matches all datanodes.
type selector struct {
	// need has the labels and the abilities. It is shared and must not be modified.
	need *metasrvpb.PoolNeed
	// except lists datanodes that the region's other replicas occupy.
	except []metasrv.NodeID
}

func (s selector) matches(n Node) bool {
	usesStore := s.need.GetSharedStoreId() == 0 || s.need.GetSharedStoreId() == uint64(n.sharedStore)
	return s.need.Accepts(n.labels, n.abilities) && usesStore && !slices.Contains(s.except, n.ID)
}

func (s selector) key() string { return fmt.Sprint(s.need.Phrase(), s.except) }

// newNeed returns a copy of s.need that the caller may modify.
func (s selector) newNeed() *metasrvpb.PoolNeed {
	need := &metasrvpb.PoolNeed{Labels: map[string]string{}}
	proto.Merge(need, s.need)
	return need
}

// requiredLabels returns the labels that s requires, including the zone.
func (s selector) requiredLabels() map[string]string {
	need := s.newNeed()
	if need.Zone != "" {
		need.Labels[zoneLabel] = need.Zone
	}
	return need.Labels
}

// isSatisfiable reports whether a new datanode could match s. Rules may contradict each other.
func (s selector) isSatisfiable() bool {
	return s.need.Accepts(s.requiredLabels(), metasrvpb.AbilitiesOf(s.need.GetAbilities()...))
}

// requiring returns s, narrowed to the datanodes with a label.
func (s selector) requiring(name, value string) selector {
	if earlier, ok := s.requiredLabels()[name]; ok && earlier != value {
		return s.forbidding(name, earlier) // no datanode has both values
	}
	s.need = s.newNeed()
	if name == zoneLabel {
		s.need.Zone = value
	} else {
		s.need.Labels[name] = value
	}
	return s
}

// forbidding returns s, narrowed to the datanodes without a label.
func (s selector) forbidding(name, value string) selector {
	s.need = s.newNeed()
	s.need.ForbiddenLabels = append(s.need.ForbiddenLabels, name+"="+value)
	slices.Sort(s.need.ForbiddenLabels)
	s.need.ForbiddenLabels = slices.Compact(s.need.ForbiddenLabels)
	return s
}

// nodeSet is a set of datanodes.
type nodeSet map[metasrv.NodeID]bool

func setOf(nodes []Node, matches func(Node) bool) nodeSet {
	s := nodeSet{}
	for _, n := range nodes {
		if !n.Leaving && matches(n) {
			s[n.ID] = true
		}
	}
	return s
}

func (s nodeSet) includes(other nodeSet) bool {
	for id := range other {
		if !s[id] {
			return false
		}
	}
	return true
}

func (s nodeSet) overlaps(other nodeSet) bool {
	for id := range other {
		if s[id] {
			return true
		}
	}
	return false
}

// pool is a set of datanodes, with the demand that can't leave it. Pools may overlap. The replicas
// fit into the cluster only if each pool can serve its demand.
type pool struct {
	// selectors has one element, or several for a union. Advice asks for datanodes of the first.
	selectors []selector
	// members has the datanodes at the time of the survey.
	members nodeSet
	// isTier is true if the pool has all datanodes that some table may use.
	isTier bool
	// maxReplicas is the highest replication factor of those tables.
	maxReplicas int
	// confined has the demand on each datanode that must be served in the pool.
	confined map[metasrv.NodeID]demand
	// busy lists the busy replicas among that demand.
	busy []busyReplica
}

func (p *pool) contains(n Node) bool {
	return slices.ContainsFunc(p.selectors, func(s selector) bool { return s.matches(n) })
}

// describe names the pool's datanodes in a reason, such as "3 datanodes in zone a".
func (p *pool) describe(count int) string {
	var phrases []string
	for _, s := range p.selectors {
		phrases = append(phrases, s.need.Phrase())
	}
	noun := "datanodes"
	if len(p.selectors[0].except) > 0 {
		noun = "smaller datanodes"
	}
	if count == 1 {
		noun = strings.TrimSuffix(noun, "s")
	}
	return strings.TrimSpace(fmt.Sprintf("%d %s %s", count, noun, strings.Join(phrases, " or ")))
}

// combinePools adds the unions of overlapping pools, and gives each pool the demand of the pools
// within it. A pool comes before the pools that include it.
func combinePools(basic []*pool) []*pool {
	all := make([]*pool, len(basic))
	for i, p := range basic {
		all[i] = &pool{selectors: p.selectors, members: p.members, isTier: p.isTier, maxReplicas: p.maxReplicas}
	}
	for i := 0; i < len(all); i++ {
		for _, other := range basic {
			p := all[i]
			if len(all) == len(basic)+maxUnions || !p.members.overlaps(other.members) || p.members.includes(other.members) || other.members.includes(p.members) {
				continue
			}
			union := &pool{selectors: slices.Concat(p.selectors, other.selectors), members: maps.Clone(p.members)}
			maps.Copy(union.members, other.members)
			// The whole cluster doesn't stand in for a union, because it asks for no labels.
			if !slices.ContainsFunc(all, func(known *pool) bool { return maps.Equal(known.members, union.members) && known.specificity() > 0 }) {
				all = append(all, union)
			}
		}
	}
	for _, p := range all {
		p.absorb(basic)
	}
	slices.SortStableFunc(all, func(a, b *pool) int {
		return cmp.Or(cmp.Compare(len(a.members), len(b.members)), cmp.Compare(b.specificity(), a.specificity()))
	})
	return all
}

// specificity is higher for a pool that asks more of a new datanode.
func (p *pool) specificity() int { return len(p.selectors[0].need.Phrase()) }

// absorb sets the demand of p to the sum of the pools within p.
func (p *pool) absorb(basic []*pool) {
	p.confined = map[metasrv.NodeID]demand{}
	for _, part := range basic {
		if !p.members.includes(part.members) {
			continue
		}
		for id, d := range part.confined {
			p.confined[id] = p.confined[id].plus(1, d)
		}
		p.busy = append(p.busy, part.busy...)
	}
	slices.SortStableFunc(p.busy, func(a, b busyReplica) int { return cmp.Compare(b.load, a.load) })
}

// pools returns the pools of c. The last pool is the whole cluster.
func (c Cluster) pools() []*pool {
	if len(c.survey.pools) == 0 {
		return []*pool{{selectors: []selector{{}}}}
	}
	return c.survey.pools
}

// within returns the part of c that concerns p, without the load history. Each datanode has only
// the load and the data that are confined to p. Datanodes outside p or out of service count as
// leaving.
func (c Cluster) within(p *pool) Cluster {
	all := c.Nodes
	c.Nodes = nil
	for _, n := range all {
		load, disk := c.confinedShares(p, n)
		isMember := p.contains(n)
		if !isMember && p.confined[n.ID] == (demand{}) {
			continue
		}
		n.Leaving = n.Leaving || n.outOfService || !isMember
		n.Past, n.Peaks, n.Ahead = nil, nil, slices.Clone(n.Ahead)
		for i := range n.Ahead {
			n.Ahead[i] *= load
		}
		n.Load *= load
		n.recent *= load
		n.DiskUsed = uint64(float64(n.DiskUsed) * disk)
		c.Nodes = append(c.Nodes, n)
	}
	return c
}

// confinedShares returns the fractions of n's load and data that are confined to p.
func (c Cluster) confinedShares(p *pool, n Node) (load, disk float64) {
	total, part := c.survey.totals[n.ID], p.confined[n.ID]
	if total.replicas == 0 {
		if p.contains(n) {
			return 1, 1
		}
		return 0, 0
	}
	load = part.replicas / total.replicas
	disk = load
	// Load that is only forecast can't be traced to replicas, so it is divided evenly among them.
	peak := max(total.load, n.Load)
	for _, l := range n.Ahead {
		peak = max(peak, l)
	}
	if peak > 0 {
		load = (part.load + load*(peak-total.load)) / peak
	}
	if total.bytes > 0 {
		disk = part.bytes / total.bytes
	}
	return load, disk
}

package capacity

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// demand is what some replicas need. The unit of load is that of Node.Capacity.
type demand struct {
	load, bytes, replicas float64
	reserved              placement.Throughput
}

// plus returns d + factor × other.
func (d demand) plus(factor float64, other demand) demand {
	return demand{d.load + factor*other.load, d.bytes + factor*other.bytes, d.replicas + factor*other.replicas, d.reserved.Plus(factor, other.reserved)}
}

// survey is the result of a scan of all replicas. It is never modified.
type survey struct {
	at    time.Time
	pools []*pool
	// emptyPools has the pools that tables need, but that have no datanode.
	emptyPools []emptyPool
	// storedRules has the placement rules at the time of the scan.
	storedRules []*metasrvpb.PlacementRule
	// totals has the demand of each datanode's replicas. busiest has the highest load of a replica.
	totals  map[metasrv.NodeID]demand
	busiest map[metasrv.NodeID]float64
}

// replica is the input of a survey.
type replica struct {
	region               metasrv.RegionID
	class                *tableClass
	leads                bool
	reads, writes, bytes float64
	reserved             placement.Throughput
}

// surveyor builds a survey. It keeps sums for each class and datanode, so its memory doesn't grow
// with the number of regions.
type surveyor struct {
	survey
	nodes      []Node
	rules      []placement.Rule
	classes    map[string]*tableClass
	poolsByKey map[string]*pool
}

func newSurveyor(now time.Time, nodes []Node, rules []placement.Rule) *surveyor {
	s := &surveyor{
		survey: survey{at: now, totals: map[metasrv.NodeID]demand{}, busiest: map[metasrv.NodeID]float64{}},
		nodes:  nodes, rules: rules, classes: map[string]*tableClass{}, poolsByKey: map[string]*pool{},
	}
	s.poolOf(selector{})
	return s
}

// poolOf returns the pool of a selector. If no datanode matches, the replicas stay where they are,
// so it returns the whole cluster.
func (s *surveyor) poolOf(of selector) *pool {
	key := of.key()
	if p := s.poolsByKey[key]; p != nil {
		return p
	}
	p := &pool{selectors: []selector{of}, members: setOf(s.nodes, of.matches), confined: map[metasrv.NodeID]demand{}}
	if len(p.members) == 0 && len(s.pools) > 0 {
		return s.pools[0]
	}
	s.poolsByKey[key], s.pools = p, append(s.pools, p)
	return p
}

// classOf returns the class of tables with these rules, abilities, store and replication factor.
func (s *surveyor) classOf(rules []int, abilities metasrvpb.AbilitySet, store metasrv.StoreID, factor int) *tableClass {
	key := fmt.Sprint(rules, uint64(abilities), store, factor)
	if s.classes[key] == nil {
		need := &metasrvpb.PoolNeed{Abilities: abilities.List(), SharedStoreId: uint64(store)}
		need.LocalStorage = store == 0 && slices.ContainsFunc(s.nodes, func(n Node) bool { return n.sharedStore != 0 })
		s.classes[key] = s.newTableClass(rules, need, factor)
	}
	return s.classes[key]
}

// addNode adds the replicas of a datanode.
func (s *surveyor) addNode(n Node, replicas iter.Seq[replica]) {
	type role struct {
		class *tableClass
		leads bool
	}
	type sum struct {
		role
		reads  float64
		stored demand
	}
	var sums []sum
	indexes, total, busiest := map[role]int{}, demand{}, 0.0
	for r := range replicas {
		key, load := role{r.class, r.leads}, r.reads+r.writes
		i, known := indexes[key]
		if !known {
			i = len(sums)
			indexes[key], sums = i, append(sums, sum{role: key})
			if p := r.class.emptyPool; p != nil {
				s.addEmptyPool(*p, r.region.Table())
			}
		}
		total, busiest = total.plus(1, demand{load, r.bytes, 1, r.reserved}), max(busiest, load)
		servable := 1.0 // no added datanode serves what exceeds a whole datanode
		if load > r.class.maxCapacity {
			servable = r.class.maxCapacity / load
		}
		sums[i].reads += servable * r.reads
		sums[i].stored = sums[i].stored.plus(1, demand{servable * r.writes, r.bytes, 1, r.reserved})
		if n.Capacity > 0 && load > busyReplicaShare*n.Capacity {
			p := r.class.poolOfBusy(n, r)
			p.busy = append(p.busy, busyReplica{r.region, load})
		}
	}
	s.totals[n.ID], s.busiest[n.ID] = total, busiest
	for _, of := range sums {
		of.class.confine(n, of.leads, of.reads, of.stored)
	}
}

func (s *surveyor) finish() *survey {
	result := s.survey
	result.pools = combinePools(s.pools)
	return &result
}

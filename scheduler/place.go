package scheduler

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// Request is a request to place the regions of a new table.
type Request struct {
	// Regions is the number of regions, at least 1.
	Regions int
	// Replicas is the number of replicas for each region, including the region leader. 0 means 2,
	// or 1 if only one datanode can be chosen.
	Replicas int
	// Rotation shifts the tie-break order of equally good nodes, so that small tables don't all
	// start on the same node. Use a number that differs between tables, such as the next table id.
	Rotation uint64
	// AllowLegacy allows nodes that support only the GreptimeDB protocol. Such nodes can't execute
	// instructions or report which process created a replica. So set it only for tables that become
	// PUBLIC without a commit step.
	AllowLegacy bool
	// ReservedRCUs and ReservedWCUs are the read and write capacity units per second that each
	// replica reserves. Place chooses only nodes with that much free capacity, falling back to
	// nodes of unknown capacity.
	ReservedRCUs, ReservedWCUs uint64
	// Abilities are the abilities that each chosen node must have.
	Abilities metasrvpb.AbilitySet
	// SharedStore is the store that each chosen node must use, or 0 for their own disks.
	SharedStore metasrv.StoreID
	// rules holds the table's placement rules. It is a pointer to keep Request comparable with ==.
	rules *[]placement.Rule
}

// WithRules returns a copy of r with the given placement rules. Place never chooses a node that
// they forbid.
func (r Request) WithRules(rules []placement.Rule) Request {
	r.rules = nil
	if len(rules) > 0 {
		r.rules = new(rules)
	}
	return r
}

// Rules returns the placement rules of the table.
func (r Request) Rules() []placement.Rule {
	if r.rules == nil {
		return nil
	}
	return *r.rules
}

// Assignment assigns one replica to a node.
type Assignment struct {
	Node        metasrv.NodeID
	Incarnation metasrv.Incarnation
}

// Place chooses the nodes for the replicas of each region. The first node of a region is its
// leader. The order of nodes does not matter. The zero Policy is the default policy.
//
// Each replica of a region is on a different node. Replicas are spread as widely as possible: first
// over the Spread labels of the rules, then over zones, racks and hosts. Leader rules are satisfied
// if any node matches them. The policy decides how the table's replicas and leaders are spread over
// the nodes.
//
// Place returns ErrNoLiveDatanode or ErrTooFewDatanodes if there are too few live datanodes, or if
// they lack the capacity for the table's reservation. It returns ErrNodesNotHeard if there may be
// enough, but a new metasrv leader has not received their heartbeats yet. The caller should retry
// after that error. It returns ErrNodeLacksAbility if too few nodes have req.Abilities.
func (p Policy) Place(nodes []NodeLoad, req Request) ([][]Assignment, error) {
	if req.Regions < 1 {
		return nil, metasrv.InvalidArgument("regions", "%d: a table has at least one", req.Regions)
	}
	if req.Replicas < 0 {
		return nil, metasrv.InvalidArgument("replicas", "%d is negative", req.Replicas)
	}
	s := newCandidateSearch(nodes, req.Rules())
	s.region.Abilities, s.region.SharedStore = req.Abilities, req.SharedStore
	chosen, replicas, err := eligibleNodes(s, req)
	if err != nil {
		return nil, err
	}
	if p.score == nil {
		p = policies[0]
	}
	t := newTablePlacement(p, s.domains(), chosen, req, replicas)
	random := rand.New(rand.NewPCG(req.Rotation, 0))
	if replicas > 1 {
		t.addJitter(random)
	}
	if !t.placeReplicas() {
		t = newTablePlacement(p, s.domains(), chosen, req, replicas)
		t.placeByFreeCapacity()
	}
	t.spreadPartners(random)
	t.chooseLeaders()
	return t.assignments(), nil
}

// describeRequiredNodes formats the number of datanodes that a region needs, for an error message.
func describeRequiredNodes(replicas int) string {
	if replicas == 1 {
		return "a region needs a datanode"
	}
	return strconv.Itoa(replicas) + " replicas a region need as many datanodes"
}

// eligibleNodes returns the nodes that can be chosen, and the number of replicas for each region.
func eligibleNodes(s *candidateSearch, req Request) ([]candidate, int, error) {
	all, found := s.candidates(placement.HardConstraints, req.AllowLegacy, nil)
	usable := len(all)
	replicas := req.Replicas
	if replicas == 0 {
		replicas = min(2, max(1, usable))
		if usable == 1 && found.unknown+len(found.lacking)+len(found.withoutDataVersion) > 0 {
			// Don't fall back to one replica yet, because more datanodes may be live and still
			// reconnecting to the new metasrv leader, or be about to be upgraded.
			replicas = 2
		}
	}
	switch {
	case usable >= replicas:
	case usable+found.unknown >= replicas:
		return nil, 0, metasrv.ErrNodesNotHeard.With("%s, and the metasrv leader is new: %s", describeRequiredNodes(replicas), &found)
	case usable+len(found.lacking) >= replicas:
		return nil, 0, metasrv.ErrNodeLacksAbility.With("%s, %d can be chosen: %s", describeRequiredNodes(replicas), usable, &found)
	case found.live == 0:
		return nil, 0, metasrv.ErrNoLiveDatanode.With("no live datanode: %s", &found)
	default:
		return nil, 0, metasrv.ErrTooFewDatanodes.With("%s, %d can be chosen: %s", describeRequiredNodes(replicas), usable, &found)
	}
	var lastResort []candidate
	preferred := slices.DeleteFunc(all, func(o candidate) bool {
		if o.isLastResort() {
			lastResort = append(lastResort, o)
		}
		return o.isLastResort()
	})
	if len(preferred) < replicas {
		slices.SortStableFunc(lastResort, func(a, b candidate) int {
			return cmp.Or(cmp.Compare(a.failurePenalty(), b.failurePenalty()), cmp.Compare(a.diskUsedPermille(), b.diskUsedPermille()))
		})
		missing := replicas - len(preferred)
		preferred, lastResort = append(preferred, lastResort[:missing]...), lastResort[missing:]
		sortByID(preferred)
	}
	if req.reservesThroughput() {
		preferred, err := eligibleForReservation(preferred, lastResort, found, req, replicas)
		return preferred, replicas, err
	}
	return preferred, replicas, nil
}

// tablePlacement is the working state for placing the replicas of a new table.
type tablePlacement struct {
	policy         Policy
	nodes          []*node
	replicasByZone []int // replicas of this table in each zone
	domains        domainIndex
	groupCount     int
	regions        [][]*node
	replicas       int
}

// node is the working state of an eligible datanode during placement.
type node struct {
	load        *NodeLoad
	rank        int // tie-break order among equally good nodes
	index       int
	searchIndex int // index among the nodes with replicas of this table
	location        // failure domains
	zoneSize    int
	inputs      scoreInputs
	replicas    int // replicas of this table
	freeSlots   int // how many more replicas of this table fit into the capacity
	leaders     int // leaders of this table
	// leaderPenalty is 3 if the node has recently failed, 2 if its zone is avoided, 1 if a
	// placement rule forbids leaders on it, and otherwise 0.
	leaderPenalty int
	score         int64 // the policy's score for one more replica; the lowest is the best
	jitter        int64 // the random part of score
}

func newTablePlacement(p Policy, d domainIndex, chosen []candidate, req Request, replicas int) *tablePlacement {
	t := &tablePlacement{policy: p, replicas: replicas, regions: make([][]*node, req.Regions), nodes: make([]*node, len(chosen)), domains: d}
	first := int(req.Rotation % uint64(len(chosen)))
	candidates, in := make([]node, len(chosen)), make([]int, 0, len(chosen)*len(d.levels))
	zones := map[string]int{}
	var sizes []int
	for i, o := range chosen {
		zone, known := zones[o.Zone]
		if !known {
			zone, zones[o.Zone], sizes = len(sizes), len(sizes), append(sizes, 0)
		}
		sizes[zone]++
		in = d.appendDomains(in[len(in):], o.nodeIndex)
		candidates[i] = node{
			load: o.NodeLoad, index: i, rank: (i - first + len(chosen)) % len(chosen), domains: in, zone: zone, freeSlots: req.freeReplicaSlots(o.NodeLoad),
		}
		switch {
		case o.Unable:
			candidates[i].leaderPenalty = 3
		case o.InAvoidedZone:
			candidates[i].leaderPenalty = 2
		case o.violates.HasAny(placement.LeaderRules):
			candidates[i].leaderPenalty = 1
		}
		t.nodes[i] = &candidates[i]
	}
	t.replicasByZone, t.groupCount = make([]int, len(sizes)), groupEquivalentNodes(t.nodes, d.count())
	for _, n := range t.nodes {
		n.zoneSize = sizes[n.zone]
	}
	computeScoreInputs(t.nodes, req.Regions*replicas)
	for _, n := range t.nodes {
		n.score = p.score(n)
	}
	return t
}

// placeReplicas greedily chooses the best node for each replica. It returns false if the greedy
// choices run out of reservable capacity.
//
// Nodes are ranked by the failure domains that the region already uses, then by the policy's score,
// and then by the table's replicas per zone. Heaps keep this fast for thousands of nodes.
func (t *tablePlacement) placeReplicas() bool {
	groups := newGroupHeaps(t.nodes, t.groupCount)
	used := make([]int, t.domains.count()) // replicas of the region in each domain
	chosen := make([]*node, len(t.regions)*t.replicas)
	for i := range t.regions {
		region := chosen[i*t.replicas : (i+1)*t.replicas]
		for j := range region {
			best := -1
			for g, r := range groups {
				if len(r) > 0 && (best < 0 || t.compareForReplica(j, used, r[0], groups[best][0]) < 0) {
					best = g
				}
			}
			if best < 0 {
				return false
			}
			n := groups[best].popBest()
			t.assign(n, used)
			region[j] = n
		}
		// Return the nodes to their heaps only after all the region's replicas are placed, so that
		// no node is chosen twice.
		for _, n := range region {
			n.addToDomainCounts(used, -1)
			n.score = t.policy.score(n)
			if n.freeSlots > 0 {
				groups[n.group].add(n)
			}
		}
		t.regions[i] = region
	}
	return true
}

// assign updates the counters for a new replica on n. used is the current region's replica count
// per failure domain.
func (t *tablePlacement) assign(n *node, used []int) {
	n.replicas++
	n.freeSlots--
	t.replicasByZone[n.zone]++
	n.addToDomainCounts(used, 1)
}

// compareForReplica orders a and b as hosts for the replica with the given index, best first. For
// index 0, it prefers nodes that are allowed to lead.
func (t *tablePlacement) compareForReplica(replica int, used []int, a, b *node) int {
	if replica == 0 && a.leaderPenalty != b.leaderPenalty {
		return a.leaderPenalty - b.leaderPenalty
	}
	return t.compare(used, a, b)
}

func (t *tablePlacement) compare(used []int, a, b *node) int {
	if c := a.compare(&b.location, used); c != 0 {
		return c
	}
	byScore := cmp.Compare(a.score, b.score)
	if byScore != 0 && a.score-a.jitter != b.score-b.jitter {
		return byScore
	}
	// Among equal nodes, prefer the zone with the fewest replicas per node. Each region must span
	// several zones, so a zone that falls behind can't catch up later.
	byZone := cmp.Compare(t.replicasByZone[a.zone]*b.zoneSize, t.replicasByZone[b.zone]*a.zoneSize)
	return cmp.Or(byZone, byScore, cmp.Compare(a.rank, b.rank))
}

func (t *tablePlacement) assignments() [][]Assignment {
	out := make([][]Assignment, len(t.regions))
	for i, region := range t.regions {
		out[i] = make([]Assignment, len(region))
		for j, n := range region {
			out[i][j] = Assignment{Node: n.load.ID, Incarnation: n.load.Incarnation}
		}
	}
	return out
}

func sortByID(nodes []candidate) {
	slices.SortFunc(nodes, func(a, b candidate) int { return cmp.Compare(a.ID, b.ID) })
}

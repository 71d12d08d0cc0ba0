package scheduler

import (
	"cmp"
	"container/heap"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/plural"
)

// reservesThroughput reports whether the table reserves throughput.
func (r *Request) reservesThroughput() bool { return r.ReservedRCUs > 0 || r.ReservedWCUs > 0 }

// isCapacityKnown reports whether n's capacity is known for each dimension (reads or writes) that r
// reserves.
func (r *Request) isCapacityKnown(n *NodeLoad) bool {
	return (r.ReservedRCUs == 0 || n.RCUsPerSecond > 0) && (r.ReservedWCUs == 0 || n.WCUsPerSecond > 0)
}

// freeReplicaSlots returns how many of r's replicas fit into n's free capacity. An unknown capacity
// counts as unlimited.
func (r *Request) freeReplicaSlots(n *NodeLoad) int {
	freeSlots := uint64(math.MaxInt32)
	if r.ReservedRCUs > 0 && n.RCUsPerSecond > 0 {
		freeSlots = min(freeSlots, n.freeRCUs()/r.ReservedRCUs)
	}
	if r.ReservedWCUs > 0 && n.WCUsPerSecond > 0 {
		freeSlots = min(freeSlots, n.freeWCUs()/r.ReservedWCUs)
	}
	return int(freeSlots)
}

// freeRCUs and freeWCUs return the capacity that a table can still reserve on the node. It is 0 if
// the node doesn't report its capacity.
func (n *NodeLoad) freeRCUs() uint64 {
	return freeCapacity(n.RCUsPerSecond, n.ReservedRCUs, n.expectedReads())
}

func (n *NodeLoad) freeWCUs() uint64 {
	return freeCapacity(n.WCUsPerSecond, n.ReservedWCUs, n.expectedWrites())
}

func freeCapacity(capacity, reserved uint64, load float64) uint64 {
	if load > 0 && load < float64(capacity) {
		reserved = max(reserved, uint64(math.Ceil(load)))
	} else if load > 0 {
		return 0
	}
	return capacity - min(capacity, reserved)
}

// eligibleForReservation returns the nodes with enough free capacity for the table's reservation,
// or an error if all nodes together lack it.
//
// If necessary, it falls back to lastResort, and then to nodes of unknown capacity. The latter
// can't guarantee the reservation, but are allowed for compatibility with older clients and
// datanodes.
func eligibleForReservation(preferred, lastResort []candidate, found nodeCounts, req Request, replicas int) ([]candidate, error) {
	all := slices.Concat(preferred, lastResort)
	sortByID(all)
	unreported := func(o candidate) bool { return !req.isCapacityKnown(o.NodeLoad) }
	for _, nodes := range [][]candidate{
		slices.DeleteFunc(slices.Clone(preferred), unreported), slices.DeleteFunc(slices.Clone(all), unreported), preferred, all,
	} {
		// Cap each node's slots at the number of regions, because a node hosts at most one replica
		// per region.
		freeSlots := 0
		for _, n := range nodes {
			freeSlots += min(req.Regions, req.freeReplicaSlots(n.NodeLoad))
		}
		if freeSlots >= req.Regions*replicas {
			return slices.DeleteFunc(slices.Clone(nodes), func(o candidate) bool { return req.freeReplicaSlots(o.NodeLoad) == 0 }), nil
		}
	}
	err := metasrv.ErrTooFewDatanodes
	if found.unknown > 0 {
		err = metasrv.ErrNodesNotHeard
	}
	return nil, err.With("the datanodes have not enough capacity left: each of %s needs %s. %s",
		plural.Count(req.Regions*replicas, "replica"), formatThroughput(req.ReservedRCUs, req.ReservedWCUs), describeFreeCapacity(all, req))
}

// describeFreeCapacity formats the nodes' free capacity in the dimensions that req reserves, for an
// error message.
func describeFreeCapacity(nodes []candidate, req Request) string {
	var parts []string
	say := func(unit string, free func(*NodeLoad) uint64, capacity func(*NodeLoad) uint64) {
		sum, total, maxFree, silent := uint64(0), uint64(0), uint64(0), 0
		for _, o := range nodes {
			n := o.NodeLoad
			sum, total, maxFree = sum+free(n), total+capacity(n), max(maxFree, free(n))
			if capacity(n) == 0 {
				silent++
			}
		}
		text := fmt.Sprintf("Free are %d of %d %s/s on %s, at most %d on one", sum, total, unit, plural.Count(len(nodes), "datanode"), maxFree)
		if silent > 0 {
			text += fmt.Sprintf("; %d report no capacity for %s", silent, unit)
		}
		parts = append(parts, text)
	}
	if req.ReservedRCUs > 0 {
		say("RCU", (*NodeLoad).freeRCUs, func(n *NodeLoad) uint64 { return n.RCUsPerSecond })
	}
	if req.ReservedWCUs > 0 {
		say("WCU", (*NodeLoad).freeWCUs, func(n *NodeLoad) uint64 { return n.WCUsPerSecond })
	}
	return strings.Join(parts, ". ")
}

// formatThroughput formats rates for messages, such as "500 RCU/s and 20 WCU/s".
func formatThroughput(rcus, wcus uint64) string {
	var parts []string
	if rcus > 0 {
		parts = append(parts, fmt.Sprintf("%d RCU/s", rcus))
	}
	if wcus > 0 {
		parts = append(parts, fmt.Sprintf("%d WCU/s", wcus))
	}
	return strings.Join(parts, " and ")
}

// placeByFreeCapacity places each region on the nodes with the most free capacity, using failure
// domains only to break ties. Unlike placeReplicas, it always succeeds if a placement exists.
//
// It keeps two heaps per node group. ample holds the nodes with a free slot for every remaining
// region, which can never run out. scarce holds the other nodes, ordered by free slots.
func (t *tablePlacement) placeByFreeCapacity() {
	ample, scarce := make([]nodeHeap, t.groupCount), make([]freeSlotsHeap, t.groupCount)
	for _, n := range t.nodes {
		heap.Push(&scarce[n.group], n)
	}
	used := make([]int, t.domains.count())
	for i := range t.regions {
		regionsLeft := len(t.regions) - i
		for g := range scarce {
			for s := &scarce[g]; s.Len() > 0 && s.nodeHeap[0].freeSlots >= regionsLeft; {
				ample[g].add(s.popBest())
			}
		}
		for range t.replicas {
			best := t.bestByFreeCapacity(used, regionsLeft, ample, scarce)
			if best.freeSlots >= regionsLeft {
				ample[best.group].popBest()
			} else {
				scarce[best.group].popBest()
			}
			t.assign(best, used)
			t.regions[i] = append(t.regions[i], best)
		}
		// Return the nodes to their heaps only after all the region's replicas are placed, so that
		// no node is chosen twice.
		for _, n := range t.regions[i] {
			n.addToDomainCounts(used, -1)
			n.score = t.policy.score(n)
			heap.Push(&scarce[n.group], n)
		}
	}
}

// bestByFreeCapacity returns the best node at the top of any heap, preferring more free slots.
// regionsLeft is the number of regions still to place.
func (t *tablePlacement) bestByFreeCapacity(used []int, regionsLeft int, ample []nodeHeap, scarce []freeSlotsHeap) (best *node) {
	for g := range ample {
		nodes := ample[g]
		if len(nodes) == 0 {
			nodes = scarce[g].nodeHeap
		}
		if len(nodes) == 0 {
			continue
		}
		n := nodes[0]
		if best == nil || cmp.Or(cmp.Compare(min(best.freeSlots, regionsLeft), min(n.freeSlots, regionsLeft)), t.compare(used, n, best)) < 0 {
			best = n
		}
	}
	return best
}

// freeSlotsHeap is a max-heap of nodes, ordered by how many more replicas fit into their capacity.
type freeSlotsHeap struct{ nodeHeap }

// popBest removes and returns the node with the most free slots.
func (r *freeSlotsHeap) popBest() *node { return heap.Pop(r).(*node) }

// Less implements heap.Interface.
func (r freeSlotsHeap) Less(i, j int) bool {
	if a, b := r.nodeHeap[i].freeSlots, r.nodeHeap[j].freeSlots; a != b {
		return a > b
	}
	return r.nodeHeap.Less(i, j)
}

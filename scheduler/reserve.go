package scheduler

import (
	"cmp"
	"container/heap"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
)

// reserves reports whether the table reserves throughput.
func (r *Request) reserves() bool { return r.ReservedRCUs > 0 || r.ReservedWCUs > 0 }

// reports reports whether the node reports its capacity for all that the table reserves.
func (r *Request) reports(n *NodeLoad) bool {
	return (r.ReservedRCUs == 0 || n.RCUsPerSecond > 0) && (r.ReservedWCUs == 0 || n.WCUsPerSecond > 0)
}

// room returns for how many replicas the node has enough capacity left. A capacity that the node
// doesn't report is no limit.
func (r *Request) room(n *NodeLoad) int {
	room := uint64(math.MaxInt32)
	if r.ReservedRCUs > 0 && n.RCUsPerSecond > 0 {
		room = min(room, n.freeRCUs()/r.ReservedRCUs)
	}
	if r.ReservedWCUs > 0 && n.WCUsPerSecond > 0 {
		room = min(room, n.freeWCUs()/r.ReservedWCUs)
	}
	return int(room)
}

// freeRCUs and freeWCUs return the capacity that a table can still reserve on the node. It is 0 if
// the node doesn't report its capacity.
func (n *NodeLoad) freeRCUs() uint64 { return free(n.RCUsPerSecond, n.ReservedRCUs, n.reads()) }

func (n *NodeLoad) freeWCUs() uint64 { return free(n.WCUsPerSecond, n.ReservedWCUs, n.writes()) }

func free(capacity, reserved uint64, load float64) uint64 {
	if load > 0 && load < float64(capacity) {
		reserved = max(reserved, uint64(math.Ceil(load)))
	} else if load > 0 {
		return 0
	}
	return capacity - min(capacity, reserved)
}

// admitReserved returns the nodes with capacity left for the table. If they have not enough, it
// adds tight nodes, and then nodes that report no capacity. Those can't keep the reservation, but
// early clients and datanodes must go on working. There is an error if all together have not
// enough.
func admitReserved(fit, tight []offer, found census, req Request, replicas int) ([]offer, error) {
	all := slices.Concat(fit, tight)
	sortByID(all)
	unreported := func(o offer) bool { return !req.reports(o.NodeLoad) }
	for _, nodes := range [][]offer{
		slices.DeleteFunc(slices.Clone(fit), unreported), slices.DeleteFunc(slices.Clone(all), unreported), fit, all,
	} {
		// Each region uses a node once. So a node with more room than regions counts for each
		// region.
		room := 0
		for _, n := range nodes {
			room += min(req.Regions, req.room(n.NodeLoad))
		}
		if room >= req.Regions*replicas {
			return slices.DeleteFunc(slices.Clone(nodes), func(o offer) bool { return req.room(o.NodeLoad) == 0 }), nil
		}
	}
	err := metasrv.ErrTooFewDatanodes
	if found.unknown > 0 {
		err = metasrv.ErrNodesNotHeard
	}
	return nil, err.With("the datanodes have not enough capacity left: each of %s needs %s. %s",
		count(req.Regions*replicas, "replica"), throughput(req.ReservedRCUs, req.ReservedWCUs), left(all, req))
}

// left says how much capacity is free on the nodes, of the kinds that the table reserves.
func left(nodes []offer, req Request) string {
	var parts []string
	say := func(unit string, free func(*NodeLoad) uint64, capacity func(*NodeLoad) uint64) {
		sum, total, most, silent := uint64(0), uint64(0), uint64(0), 0
		for _, o := range nodes {
			n := o.NodeLoad
			sum, total, most = sum+free(n), total+capacity(n), max(most, free(n))
			if capacity(n) == 0 {
				silent++
			}
		}
		text := fmt.Sprintf("Free are %d of %d %s/s on %s, at most %d on one", sum, total, unit, count(len(nodes), "datanode"), most)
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

// throughput formats rates for people, such as "500 RCU/s and 20 WCU/s".
func throughput(rcus, wcus uint64) string {
	var parts []string
	if rcus > 0 {
		parts = append(parts, fmt.Sprintf("%d RCU/s", rcus))
	}
	if wcus > 0 {
		parts = append(parts, fmt.Sprintf("%d WCU/s", wcus))
	}
	return strings.Join(parts, " and ")
}

func count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// placeByRoom places each region on the nodes with the most capacity left. In contrast to
// placeReplicas, it always finds nodes if there are enough. Zones decide only among equal nodes.
//
// A node with room for all regions that are left stays such a node. So each group has two heaps:
// the nodes with that much room, and the others, which are ordered by their room.
func (t *table) placeByRoom() {
	ample, scarce := make([]ranking, t.groups), make([]byRoom, t.groups)
	for _, n := range t.nodes {
		heap.Push(&scarce[n.group], n)
	}
	used := make([]int, t.domains.count())
	for i := range t.regions {
		left := len(t.regions) - i
		for g := range scarce {
			for s := &scarce[g]; s.Len() > 0 && s.ranking[0].room >= left; {
				ample[g].add(s.take())
			}
		}
		for range t.replicas {
			best := t.roomiest(used, left, ample, scarce)
			if best.room >= left {
				ample[best.group].take()
			} else {
				scarce[best.group].take()
			}
			t.use(best, used)
			t.regions[i] = append(t.regions[i], best)
		}
		// The nodes return only now, so that a region does not use a node twice.
		for _, n := range t.regions[i] {
			n.addTo(used, -1)
			n.score = t.policy.score(n)
			heap.Push(&scarce[n.group], n)
		}
	}
}

// roomiest returns the best node for a replica of a region. left is the number of regions that are
// left.
func (t *table) roomiest(used []int, left int, ample []ranking, scarce []byRoom) (best *node) {
	for g := range ample {
		nodes := ample[g]
		if len(nodes) == 0 {
			nodes = scarce[g].ranking
		}
		if len(nodes) == 0 {
			continue
		}
		n := nodes[0]
		if best == nil || cmp.Or(cmp.Compare(min(best.room, left), min(n.room, left)), t.compare(used, n, best)) < 0 {
			best = n
		}
	}
	return best
}

// byRoom is a ranking with the node that has the most room on top.
type byRoom struct{ ranking }

// take removes and returns the node with the most room.
func (r *byRoom) take() *node { return heap.Pop(r).(*node) }

// Less implements heap.Interface.
func (r byRoom) Less(i, j int) bool {
	if a, b := r.ranking[i].room, r.ranking[j].room; a != b {
		return a > b
	}
	return r.ranking.Less(i, j)
}

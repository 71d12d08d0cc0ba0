package scheduler

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/seed/property"
)

func TestReservedThroughput(t *testing.T) {
	idle := func(*NodeLoad) {}
	for _, test := range []struct {
		name    string
		req     Request
		two     func(*NodeLoad) // changes node 2 of 3
		refused string
		want    int // replicas on node 2
	}{
		{name: "enough", req: Request{Regions: 3, Replicas: 1, ReservedRCUs: 400}, two: idle, want: 1},
		{name: "as much as there is", req: Request{Regions: 2, Replicas: 3, ReservedRCUs: 500, ReservedWCUs: 1}, two: idle, want: 2},
		{name: "reserved by others", req: Request{Regions: 4, Replicas: 1, ReservedRCUs: 500}, two: func(n *NodeLoad) { n.ReservedRCUs = 501 }, want: 0},
		{name: "used by others", req: Request{Regions: 4, Replicas: 1, ReservedWCUs: 500}, two: func(n *NodeLoad) { n.ExpectedWCUs = 501 }, want: 0},
		{name: "a nearly full disk, but needed", req: Request{Regions: 6, Replicas: 1, ReservedWCUs: 500}, two: func(n *NodeLoad) { n.DiskUsed = n.DiskBytes * 9 / 10 }, want: 2},
		{
			name: "too much", req: Request{Regions: 5, Replicas: 1, ReservedRCUs: 500}, two: func(n *NodeLoad) { n.ReservedRCUs = 600 },
			refused: "each of 5 replicas needs 500 RCU/s. Free are 2400 of 3000 RCU/s on 3 datanodes, at most 1000 on one",
		},
		{
			name: "each replica on another node", req: Request{Regions: 1, Replicas: 3, ReservedRCUs: 500, ReservedWCUs: 10}, two: func(n *NodeLoad) { n.ReservedRCUs = 600 },
			refused: "each of 3 replicas needs 500 RCU/s and 10 WCU/s. Free are 2400 of 3000 RCU/s on 3 datanodes, at most 1000 on one. Free are 3000 of 3000 WCU/s",
		},
		{name: "no capacity reported", req: Request{Regions: 4, Replicas: 1, ReservedRCUs: 500}, two: func(n *NodeLoad) { n.RCUsPerSecond = 0 }, want: 0},
		{name: "no capacity reported, but needed", req: Request{Regions: 1, Replicas: 3, ReservedRCUs: 1}, two: func(n *NodeLoad) { n.RCUsPerSecond = 0 }, want: 1},
		{
			name: "no capacity reported, and too much for the others", req: Request{Regions: 1, Replicas: 3, ReservedRCUs: 1001}, two: func(n *NodeLoad) { n.RCUsPerSecond = 0 },
			refused: "1 report no capacity for RCU",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			regions, err := Policy{}.Place(with(in(live, 1, 2, 3), 2, test.two), test.req)
			if test.refused != "" {
				if !errors.Is(err, metasrv.ErrTooFewDatanodes) || !strings.Contains(err.Error(), test.refused) {
					t.Errorf("%v, want %q", err, test.refused)
				}
				return
			}
			if replicas, _ := counts(regions); err != nil || replicas[2] != test.want {
				t.Errorf("%v, %v, want %d replicas on node 2", replicas, err, test.want)
			}
		})
	}
	heard := append(in(live, 1), in(unknown, 2)...)
	if _, err := (Policy{}).Place(heard, Request{Regions: 2, Replicas: 1, ReservedRCUs: 600}); !errors.Is(err, metasrv.ErrNodesNotHeard) {
		t.Errorf("before a new metasrv leader has heard all nodes: %v", err)
	}
}

// Nothing may be reserved twice. A table must be refused only if no set of nodes has the capacity.
func TestReservationsFit(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		req := Request{Regions: rapid.IntRange(1, 8).Draw(t, "regions"), Replicas: rapid.IntRange(1, 4).Draw(t, "replicas"), ReservedRCUs: 100}
		nodes := in(live, 1, 2, 3, 4, 5, 6)
		freeSlots := 0
		for i := range nodes {
			free := rapid.IntRange(0, 9).Draw(t, "free")
			nodes[i].ReservedRCUs = 1000 - 100*uint64(free)
			nodes[i].Zone = rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "zone")
			freeSlots += min(free, req.Regions)
		}
		regions, err := Policy{}.Place(nodes, req)
		if possible := freeSlots >= req.Regions*req.Replicas; possible != (err == nil) || err != nil && !strings.Contains(err.Error(), "not enough capacity left") {
			t.Fatalf("space for %d replicas: %v", freeSlots, err)
		}
		if err != nil {
			return
		}
		checkRegions(t, nodes, regions, req)
		replicas, _ := counts(regions)
		for _, n := range nodes {
			if n.ReservedRCUs+100*uint64(replicas[n.ID]) > n.RCUsPerSecond {
				t.Fatalf("%d replicas on node %d, where %d RCU/s were reserved", replicas[n.ID], n.ID, n.ReservedRCUs)
			}
		}
	})
}

// The forecast load of a node counts, not its current load.
func TestExpectedLoad(t *testing.T) {
	for _, test := range []struct {
		name   string
		change func(*NodeLoad) // changes node 2 of 2
		want   metasrv.NodeID
	}{
		{"idle", func(*NodeLoad) {}, 2},
		{"busy tomorrow", func(n *NodeLoad) { n.ExpectedRCUs = 900 }, 1},
		{"reserved", func(n *NodeLoad) { n.ReservedWCUs = 900 }, 1},
		{"20 new replicas", func(n *NodeLoad) { n.Replicas, n.Arrived = 20, 20 }, 1},
		{"20 replicas that have proved idle", func(n *NodeLoad) { n.Replicas = 20 }, 2},
	} {
		nodes := in(live, 1, 2)
		nodes[0].WCUs, nodes[0].Replicas = 300, 10
		test.change(&nodes[1])
		if regions := mustPlace(t, PolicyLoadBased, nodes, Request{Regions: 1, Replicas: 1}); regions[0][0].Node != test.want {
			t.Errorf("%s: node %d gets the replica, want %d", test.name, regions[0][0].Node, test.want)
		}
	}
}

// Replicas of a region are on different racks and hosts if there are enough.
func TestRacksAndHosts(t *testing.T) {
	nodes := in(live, 1, 2, 3, 4)
	nodes[0].Replicas, nodes[1].Replicas = 0, 0
	nodes[2].Replicas, nodes[3].Replicas = 500, 500
	for name, set := range map[string]func(n *NodeLoad, value string){
		"rack": func(n *NodeLoad, value string) { n.Rack = value }, "host": func(n *NodeLoad, value string) { n.Host = value },
	} {
		for i := range nodes {
			nodes[i].Rack, nodes[i].Host = "", ""
			set(&nodes[i], []string{"x", "x", "y", "y"}[i])
		}
		region := mustPlace(t, "", nodes, Request{Regions: 1, Replicas: 2})[0]
		if (region[0].Node <= 2) == (region[1].Node <= 2) {
			t.Errorf("both replicas are on one %s: %v", name, region)
		}
		added, err := Policy{}.Add(nodes, AddReplicaRequest{Have: []metasrv.NodeID{1}})
		if err != nil || added.Node <= 2 {
			t.Errorf("another replica is on the same %s: %v, %v", name, added, err)
		}
	}
}

// Add prefers nodes with enough capacity, but a region doesn't lack a replica for it.
func TestAddWithReservedThroughput(t *testing.T) {
	nodes := in(live, 1, 2, 3)
	nodes[1].ReservedRCUs, nodes[2].Replicas = 800, 100
	for reserved, want := range map[uint64]metasrv.NodeID{0: 2, 200: 2, 201: 3, 5000: 2} {
		got, err := Policy{}.Add(nodes, AddReplicaRequest{Have: []metasrv.NodeID{1}, ReservedRCUs: reserved})
		if err != nil || got.Node != want {
			t.Errorf("with %d RCU/s: node %d, %v, want node %d", reserved, got.Node, err, want)
		}
	}
	nodes[1].RCUsPerSecond, nodes[1].ReservedRCUs = 0, 0
	if got, err := (Policy{}).Add(nodes, AddReplicaRequest{Have: []metasrv.NodeID{1}, ReservedRCUs: 1}); err != nil || got.Node != 3 {
		t.Errorf("a node that reports no capacity is preferred: node %d, %v", got.Node, err)
	}
}

// byFreeCapacitySlowly does what placeByFreeCapacity does, but compares all nodes for each replica.
func byFreeCapacitySlowly(t *tablePlacement) {
	used := make([]int, t.domains.count())
	for i := range t.regions {
		clear(used)
		regionsLeft := len(t.regions) - i
		nodes := slices.Clone(t.nodes)
		for range t.replicas {
			best := slices.MinFunc(nodes, func(a, b *node) int {
				return cmp.Or(cmp.Compare(min(b.freeSlots, regionsLeft), min(a.freeSlots, regionsLeft)), t.compare(used, a, b))
			})
			nodes = slices.DeleteFunc(nodes, func(n *node) bool { return n == best })
			t.assign(best, used)
			best.score = t.policy.score(best)
			t.regions[i] = append(t.regions[i], best)
		}
	}
}

// tableOn returns an empty placement of three replicas for each region, on all nodes.
func tableOn(nodes []NodeLoad, req Request) *tablePlacement {
	s := newCandidateSearch(nodes, nil)
	all, _ := s.candidates(0, false, nil)
	return newTablePlacement(policies[0], s.domains(), all, req, 3)
}

func TestPlaceByFreeCapacity(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		req := Request{Regions: rapid.IntRange(1, 12).Draw(t, "regions"), ReservedRCUs: 100}
		nodes := in(live, 1, 2, 3, 4, 5, 6, 7)
		for i := range nodes {
			n := &nodes[i]
			n.ReservedRCUs = 100 * rapid.Uint64Range(0, 9).Draw(t, "reserved")
			n.Zone, n.Rack = rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "zone"), rapid.SampledFrom([]string{"", "x", "y"}).Draw(t, "rack")
			n.Replicas = rapid.IntRange(0, 9).Draw(t, "replicas")
		}
		want, got := tableOn(nodes, req), tableOn(nodes, req)
		byFreeCapacitySlowly(want)
		got.placeByFreeCapacity()
		if !reflect.DeepEqual(got.assignments(), want.assignments()) {
			t.Fatalf("got %v, want %v", got.assignments(), want.assignments())
		}
	})
}

// Nodes without capacity for all regions have the largest reservations.
func BenchmarkPlaceByFreeCapacity(b *testing.B) {
	ids := make([]metasrv.NodeID, 1000)
	for i := range ids {
		ids[i] = metasrv.NodeID(i + 1)
	}
	nodes := in(live, ids...)
	for i := range nodes {
		nodes[i].Zone, nodes[i].ReservedRCUs = fmt.Sprint("zone", i%3), uint64(i%900)
	}
	for b.Loop() {
		tableOn(nodes, Request{Regions: 4096, ReservedRCUs: 30}).placeByFreeCapacity()
	}
}

// The reservations fit only if the busiest node gets a replica of every region.
func TestReservationsThatFitInOneWay(t *testing.T) {
	nodes := with(in(live, 1, 2, 3), 1, func(n *NodeLoad) { n.Replicas, n.RCUsPerSecond = 1000, 2000 })
	for _, p := range policies {
		regions, err := p.Place(nodes, Request{Regions: 4, Replicas: 2, ReservedRCUs: 500})
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := counts(regions); !maps.Equal(got, map[metasrv.NodeID]int{1: 4, 2: 2, 3: 2}) {
			t.Errorf("the nodes get %v replicas", got)
		}
	}
}

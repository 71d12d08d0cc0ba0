package router_test

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
)

// exactReport returns the report that the state expects from a node, sorted by region id.
func (c *cluster) exactReport(node metasrv.NodeID) (report []heartbeat.RegionReport) {
	c.t.Helper()
	if err := router.Placements(c.View(), func(p heartbeat.Placement) {
		if p.Node == node {
			report = append(report, p.Report)
		}
	}); err != nil {
		c.t.Fatalf("%v", err)
	}
	slices.SortFunc(report, func(a, b heartbeat.RegionReport) int { return cmp.Compare(a.Region, b.Region) })
	return report
}

// A report that matches the state takes the fast path, in any order of the route's regions.
func TestAgreeWithUnorderedRegions(t *testing.T) {
	allocations := func(numbers ...uint32) float64 {
		c := newCluster(t)
		c.numbered("t", numbers, 1, 2, 3)
		view, report := c.View(), c.exactReport(1)
		return testing.AllocsPerRun(10, func() {
			got, err := router.CompareReport(view, heartbeat.Reporter{Node: 1, KeepsLeases: true}, metasrv.FirstTableID, report, nil)
			if err != nil || len(got.Instructions) > 0 {
				t.Fatalf("regions %d: %v, %v", numbers, got.Instructions, err)
			}
			for i, r := range report {
				if (got.Standings[i] == heartbeat.Leading) != r.Leads() {
					t.Fatalf("regions %d: %s of region %s has the status %v", numbers, r.Role, r.Region, got.Standings[i])
				}
			}
		})
	}
	if got, want := allocations(900, 0, 7, 2, 3, 1), allocations(0, 1, 2, 3, 4, 5); got != want {
		t.Errorf("%v allocations with unordered regions, want %v", got, want)
	}
}

func TestMissingRegionListsTheRegions(t *testing.T) {
	for want, numbers := range map[string][]uint32{
		"1024/0":                             {0},
		"1024/0 to 1024/2":                   {0, 1, 2},
		"1024/0, 1024/2 to 1024/4, 1024/900": {4, 0, 900, 2, 3},
		"1024/0, 1024/2, 1024/4, 1024/6, 1024/8 and 3 more": {0, 2, 4, 6, 8, 10, 11, 13},
	} {
		c := newCluster(t)
		c.numbered("t", numbers, 1)
		if err := router.MissingRegion(c.View(), metasrv.NewRegionID(1024, 5)); !strings.HasSuffix(err.Error(), " are "+want) {
			t.Errorf("regions %d: %v, want %s", numbers, err, want)
		}
	}
}

func TestRegionIndex(t *testing.T) {
	var previous router.RegionIndex
	for n, numbers := range [][]uint32{{0, 1, 2}, {0, 1, 3}, {2, 0, 1}, {0, 4, 5, 2}, {1<<32 - 1, 0}} {
		c := newCluster(t)
		route := c.numbered("t", numbers, 1).Route
		index := router.Stored(c.View(), metasrv.FirstTableID).Index()
		if !slices.Equal(index.Numbers(), numbers) || index.IsSequential() != (n == 0) || !index.Equal(router.NewRegionIndex(numbers)) || index.Equal(previous) {
			t.Errorf("regions %d: the index has %d, sequential: %t", numbers, index.Numbers(), index.IsSequential())
		}
		previous = index
		var byID []*storagepb.RegionRecord
		sorted := router.RegionsByID(route)
		for _, number := range []uint32{0, 1, 2, 3, 4, 5, 6, 1<<32 - 1} {
			want := slices.Index(numbers, number)
			got, ok := index.Position(number)
			region := router.FindRegion(route, metasrv.NewRegionID(metasrv.FirstTableID, number))
			if ok != (want >= 0) || ok && got != want || slices.Index(route.Regions, region) != want {
				t.Errorf("regions %d: number %d is at %d (%t) and is %v, want position %d", numbers, number, got, ok, region, want)
			}
			if ok {
				byID = append(byID, region)
			}
		}
		if !slices.Equal(sorted, byID) {
			t.Errorf("regions %d are sorted as %v", numbers, sorted)
		}
	}
}

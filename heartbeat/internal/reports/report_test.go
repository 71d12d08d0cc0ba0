package reports

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// TestReports compares the sorted lists with a map.
func TestReports(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		type key struct{ region, replica uint64 }
		model := map[key]uint64{}
		var list List
		sum := uint64(0)
		for range rapid.IntRange(1, 8).Draw(t, "beats") {
			full := rapid.Bool().Draw(t, "full")
			if full {
				clear(model)
			}
			var stats []*metasrvpb.RegionStat
			var removed []*metasrvpb.ReplicaRef
			named := map[key]bool{}
			for range rapid.IntRange(0, 100).Draw(t, "replicas") {
				k := key{rapid.Uint64Range(1, 50).Draw(t, "region"), rapid.Uint64Range(0, 2).Draw(t, "replica")}
				if named[k] {
					continue
				}
				named[k] = true
				rows := rapid.Uint64().Draw(t, "rows")
				if !full && rapid.IntRange(0, 3).Draw(t, "gone") == 0 {
					delete(model, k)
					removed = append(removed, &metasrvpb.ReplicaRef{RegionId: k.region, ReplicaId: k.replica})
					continue
				}
				model[k] = rows
				stats = append(stats, &metasrvpb.RegionStat{
					RegionId: k.region, ReplicaId: k.replica, ApproximateRows: rows, LeaderEpoch: rows % 3,
				})
			}
			before := slices.Clone(list)
			var d reportDelta
			if full {
				list, d = list.applyFull(stats, 1)
			} else {
				list, d = list.applyIncremental(stats, removed, 1)
			}
			sum += d.digest
			checkDelta(t, before, list, sum, d)
			got := map[key]uint64{}
			for _, r := range list {
				got[key{uint64(r.Region), uint64(r.Replica)}] = r.Rows
			}
			if diff := cmp.Diff(model, got); diff != "" || len(list) != len(model) {
				t.Fatalf("%d entries:\n%s", len(list), diff)
			}
			if !slices.IsSortedFunc(list, RegionReport.compare) {
				t.Fatal("not sorted")
			}
		}
	})
}

func TestReportsShrink(t *testing.T) {
	list, _ := List(nil).applyFull(distinctStats(1000), 1)
	if list, _ = list.applyFull(distinctStats(10), 1); cap(list) > 64 {
		t.Errorf("%d entries are held for 10", cap(list))
	}
	twice := append(distinctStats(3), distinctStats(3)...)
	if list, _ = list.applyFull(twice, 1); len(list) != 3 {
		t.Errorf("%d entries for 3 replicas named twice", len(list))
	}
}

// checkDelta checks that the digest is the digest of the reports, and that every table is listed in
// which a fact for a lease has changed.
func checkDelta(t *rapid.T, before, after List, sum uint64, d reportDelta) {
	want := uint64(0)
	for _, r := range after {
		want += Hash(r)
	}
	if sum != want {
		t.Fatalf("digest %x, want %x", sum, want)
	}
	differs := func(a, b List) {
		for _, r := range a {
			i, ok := b.Search(r.Region, r.Replica)
			if (!ok || !b[i].sameLeaseFields(r)) && !slices.Contains(d.tables, r.Region.Table()) {
				t.Fatalf("the change of %+v was not noticed", r)
			}
		}
	}
	differs(before, after)
	differs(after, before)
}

func distinctStats(n uint64) (stats []*metasrvpb.RegionStat) {
	for id := n; id > 0; id-- {
		stats = append(stats, &metasrvpb.RegionStat{RegionId: id, ReplicaId: id})
	}
	return stats
}

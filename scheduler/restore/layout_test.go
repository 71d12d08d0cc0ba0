package restore

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/router/partition"
)

// between returns the keys of a range. 0 stands for no bound.
func between(lower, upper int64) *metasrvpb.RegionKeys {
	keys := &metasrvpb.RegionKeys{Columns: []string{"k"}, Upper: bound(partition.MaxValue())}
	if lower != 0 {
		keys.Lower = bound(partition.Int64(lower))
	}
	if upper != 0 {
		keys.Upper = bound(partition.Int64(upper))
	}
	return keys
}

// ofRegion returns the only replica of a region with a lineage.
func ofRegion(number uint32, epoch, generation uint64, keys *metasrvpb.RegionKeys) reportedReplica {
	return at(1, epoch, 1, describes("1*", true), func(r *reportedReplica) {
		r.Region, r.description.Config.Lineage = metasrv.NewRegionID(modelTable, number), &metasrvpb.Lineage{Keys: keys, Generation: generation}
	})
}

func TestNewestRegionGetsEachKey(t *testing.T) {
	hash := func(i, n uint32) *metasrvpb.RegionKeys {
		return &metasrvpb.RegionKeys{Columns: []string{"k"}, Partition: i, Modulus: n}
	}
	for name, tc := range map[string]struct {
		reported []reportedReplica
		// want has the region numbers, with ? for a placeholder. It is empty for invalid keys.
		want string
	}{
		"gaps":               {[]reportedReplica{ofRegion(0, 1, 0, between(0, 0)), ofRegion(3, 3, 0, between(5, 7))}, "? 3 ?"},
		"merge":              {[]reportedReplica{ofRegion(0, 1, 0, between(0, 5)), ofRegion(3, 2, 0, between(0, 7)), ofRegion(2, 9, 0, between(7, 0))}, "3 2"},
		"undone split":       {[]reportedReplica{ofRegion(0, 9, 0, between(0, 0)), ofRegion(1, 2, 0, between(0, 5))}, "0"},
		"truncation":         {[]reportedReplica{ofRegion(0, 1, 0, between(0, 5)), ofRegion(3, 2, 1, between(5, 0))}, "? 3"},
		"doubled and halved": {[]reportedReplica{ofRegion(0, 1, 0, hash(0, 2)), ofRegion(4, 2, 1, hash(2, 4)), ofRegion(7, 3, 2, hash(1, 2))}, "? 7"},
		"other rule":         {[]reportedReplica{ofRegion(0, 1, 0, &metasrvpb.RegionKeys{}), ofRegion(3, 2, 1, &metasrvpb.RegionKeys{Partition: 1})}, "? 3"},
		"no keys":            {[]reportedReplica{ofRegion(1, 2, 0, nil)}, ""},
		"empty range":        {[]reportedReplica{ofRegion(1, 2, 0, between(7, 5))}, ""},
		"no such partition":  {[]reportedReplica{ofRegion(1, 2, 0, hash(2, 2))}, ""},
		"huge modulus":       {[]reportedReplica{ofRegion(1, 2, 0, hash(0, 1<<31))}, ""},
	} {
		l := new(inventoryScan).newTableLayout(&storagepb.RouteRecord{}, nil, &tableReports{provisional: tc.reported})
		change, err := l.plan(&storagepb.TableRecord{Schema: modelSchema()}, 2, false)
		if tc.want == "" && errors.Is(err, metasrv.ErrInvalidArgument) {
			continue
		}
		var got []string
		for _, region := range change.GetRegions() {
			if id := metasrv.RegionID(region.RegionId); router.IsPlaceholder(id) {
				got = append(got, "?")
			} else {
				got = append(got, fmt.Sprint(id.Number()))
			}
		}
		if err != nil || strings.Join(got, " ") != tc.want {
			t.Errorf("%s: got %v, %v, want %q", name, got, err, tc.want)
		}
	}
}

// A datanode without descriptions hides the seal of a source, and the keys of its target.
func TestUndescribedSuccessorStopsAnElection(t *testing.T) {
	source, target := at(1, 2, 5, leads()), at(2, 3, 1, leads())
	source.Region, target.Region = metasrv.NewRegionID(modelTable, 0), metasrv.NewRegionID(modelTable, 1)
	route := &storagepb.RouteRecord{Regions: []*storagepb.RegionRecord{{RegionId: uint64(source.Region)}}}
	for _, successors := range [][]reportedReplica{nil, {target}} {
		f, reports := &tableInspection{}, &tableReports{regions: map[metasrv.RegionID][]reportedReplica{source.Region: {source}, target.Region: successors}}
		if new(inventoryScan).newTableLayout(route, route, reports).inspect(f, nil); (f.change == nil) != (successors != nil) {
			t.Errorf("with %d successors, the change is %v", len(successors), f.change)
		}
	}
}

// Only the backup knows of a truncation. On a silent node, an earlier restore may have undone it.
func TestUnseenTruncationWaitsForAllRegions(t *testing.T) {
	route, reports := &storagepb.RouteRecord{}, &tableReports{regions: map[metasrv.RegionID][]reportedReplica{}}
	for id := uint64(1); id <= 2; id++ {
		route.Regions = append(route.Regions, &storagepb.RegionRecord{
			RegionId: id, LeaderEpoch: 2, ConfVersion: 2, LeaderReplicaId: id, Lineage: &metasrvpb.Lineage{Truncated: true},
			Replicas: []*storagepb.ReplicaRecord{{ReplicaId: id, NodeId: id, InSync: true}},
		})
	}
	for id := uint64(1); id <= 2; id++ {
		filling := at(id, 1, 0)
		filling.Region, filling.Role = metasrv.RegionID(id), metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
		reports.regions[filling.Region] = []reportedReplica{filling}
		l := new(inventoryScan).newTableLayout(route, route, reports)
		if waits := l.mayBeReplaced(l.compare(1)) != nil; waits != (id == 1) {
			t.Errorf("with %d of 2 regions reported, the first one waits: %t", id, waits)
		}
	}
}

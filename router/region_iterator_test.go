package router

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// FuzzRegionIterator compares the iterator with the generated decoder.
func FuzzRegionIterator(f *testing.F) {
	record, err := proto.Marshal(&storagepb.RouteRecord{TableId: 1024, RouteVersion: 3, Regions: []*storagepb.RegionRecord{
		{
			RegionId: 1024 << 32, PartitionNumber: 1, LeaderEpoch: 2, ConfVersion: 4, LeaderReplicaId: 9,
			Partition: &metasrvpb.Partition{ColumnList: [][]byte{[]byte("a")}, ValueList: [][]byte{{0xff}}},
			Replicas: []*storagepb.ReplicaRecord{
				{ReplicaId: 9, NodeId: 1, PlannedIncarnation: 5, InSync: true, Dropped: true},
				{ReplicaId: 1 << 40, NodeId: 2},
			},
		},
		{RegionId: 1024<<32 | 7, Demoting: true, Replicas: []*storagepb.ReplicaRecord{{ReplicaId: 11, Learner: true, StorageGeneration: 2}}},
	}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(record)
	for size := range record {
		f.Add(record[:size])
	}
	f.Add([]byte{0xff})
	f.Add(state.Encode(&storagepb.RouteRecord{Regions: []*storagepb.RegionRecord{{Replicas: slices.Repeat([]*storagepb.ReplicaRecord{{}}, MaxReplicas+1)}}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = replicaIDsIn(b) // must not panic
		route := &storagepb.RouteRecord{}
		if (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, route) != nil || !slices.Equal(state.Encode(route), b) {
			return // metasrv does not write such records
		}
		it, index := regionIterator{rest: b}, StoredRoute{Value: b}.Index()
		for i, r := range route.Regions {
			if !it.next() {
				if len(r.Replicas) <= MaxReplicas || it.err == nil {
					t.Fatalf("region %d is not read: %v", i, it.err)
				}
				return
			}
			want := storedRegion{
				metasrv.RegionID(r.RegionId), r.LeaderEpoch, r.ConfVersion, metasrv.ReplicaID(r.LeaderReplicaId), r.Demoting, watermark.Of(r), r.RecoveredEpoch,
			}
			equal := func(got storedReplica, r *storagepb.ReplicaRecord) bool {
				return got == storedReplica{metasrv.ReplicaID(r.ReplicaId), metasrv.NodeID(r.NodeId), r.StorageGeneration, r.InSync, r.Dropped, r.Learner, r.Eligible}
			}
			if it.region != want || index.Number(i) != want.id.Number() || !slices.EqualFunc(it.replicas(), r.Replicas, equal) {
				t.Fatalf("read %+v with %+v, want %v", it.region, it.replicas(), r)
			}
		}
		if it.next() || it.err != nil {
			t.Fatalf("the iteration doesn't end after the last region: %v", it.err)
		}
	})
}

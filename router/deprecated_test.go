package router_test

import (
	"slices"
	"testing"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

// Reading without decoding gives the same result as the records, in any order of requests.
func TestRegionOfIsTheRecord(t *testing.T) {
	c := clusterFor(t)
	c.registerStorage(4, 7)
	regions := c.numbered("t", []uint32{7, 0, 900, 2, 3}, 1, 2, 3).Route.Regions
	id := metasrv.RegionID(regions[0].RegionId)
	c.change(to(regions[1], &storagepb.BeginDemotion{}), to(regions[2], &storagepb.AddReplica{NodeId: 4, Incarnation: c.incarnation(4)}),
		to(regions[3], &storagepb.ElectReplica{ReplicaId: regions[3].Replicas[1].ReplicaId, FailedReplicaIds: []uint64{regions[3].Replicas[0].ReplicaId}}))
	route, err := router.Route(c.View(), id.Table())
	if err != nil {
		t.Fatal(err)
	}
	found := router.RegionsOf(c.View(), id.Table())
	check := func(region *storagepb.RegionRecord, replica *storagepb.ReplicaRecord) {
		t.Helper()
		got, ok, err := found.Find(metasrv.RegionID(region.RegionId), metasrv.ReplicaID(replica.ReplicaId))
		if err != nil || !ok {
			t.Fatalf("region %d: %v, %v", region.RegionId, ok, err)
		}
		role := metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER
		if replica.Learner {
			role = metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
		}
		if replica.ReplicaId == region.LeaderReplicaId {
			role = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER
		}
		want := router.ReplicaState{
			ID: metasrv.ReplicaID(replica.ReplicaId), Node: metasrv.NodeID(replica.NodeId), Role: role, InSync: replica.InSync,
			StorageGeneration: replica.StorageGeneration,
		}
		if got.Replica == nil || *got.Replica != want || got.Table != public || uint64(got.Leader) != region.LeaderReplicaId ||
			got.LeaderEpoch != region.LeaderEpoch || got.ConfVersion != region.ConfVersion || got.Demoting != region.Demoting {
			t.Errorf("%+v %+v is read of %v", got, got.Replica, region)
		}
	}
	for _, region := range route.Regions {
		for _, replica := range region.Replicas {
			check(region, replica)
		}
	}
	for _, v := range slices.Backward(route.Regions) {
		check(v, v.Replicas[0])
	}
	if r, ok, err := found.Find(id, 99); err != nil || !ok || r.Replica != nil {
		t.Errorf("a replica that the region doesn't have: %+v, %v, %v", r, ok, err)
	}
	for _, other := range []metasrv.RegionID{metasrv.NewRegionID(id.Table(), 1), metasrv.NewRegionID(99, 0)} {
		if _, ok, err := router.RegionOf(c.View(), other, 1); ok || err != nil {
			t.Errorf("region %s: %v, %v", other, ok, err)
		}
	}
	creation := c.create("creating", 1, 1, 2).Route.Regions[0]
	if r, ok, err := router.RegionOf(c.View(), metasrv.RegionID(creation.RegionId), metasrv.ReplicaID(creation.LeaderReplicaId)); err != nil || !ok || r.Table != creating {
		t.Errorf("a region of a table that is CREATING: %+v, %v, %v", r, ok, err)
	}
}

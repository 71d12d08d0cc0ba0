package autoadmin

import (
	"testing"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
)

// Regions that need a repair, or wait for a disk, must not move because of their load.
func TestRegionsThatStay(t *testing.T) {
	const now, table = 1000, metasrv.FirstTableID
	view := clustertest.New(t).View()
	region := func(position uint32, replicas ...*storagepb.ReplicaRecord) *storagepb.RegionRecord {
		return &storagepb.RegionRecord{RegionId: uint64(clustertest.RegionID(table, position)), LeaderReplicaId: 1, Replicas: replicas}
	}
	replica := func(id, node, storage uint64) *storagepb.ReplicaRecord {
		return &storagepb.ReplicaRecord{ReplicaId: id, NodeId: node, InSync: true, StorageGeneration: storage}
	}
	c := newClusterModel([]balance.Node{{ID: 1}, {ID: 2}}, nil)
	c.now = now
	route := router.StoredRoute{Table: table, Value: state.Encode(&storagepb.RouteRecord{Replicas: 2, Regions: []*storagepb.RegionRecord{
		region(0, replica(1, 1, 0), replica(2, 2, 0)),
		region(1, replica(1, 1, 0), replica(2, 2, 1)),
		region(2, replica(1, 1, 0)),
	}})}
	if err := c.addRoute(view, route, history.NewStore().Snapshot()); err != nil {
		t.Fatal(err)
	}
	for i, want := range []struct {
		what  string
		fixed bool
		moved int64
	}{{"a whole region", false, 0}, {"a region with a replica on another disk", true, 0}, {"a region that lacks a replica", false, now}} {
		if id := clustertest.RegionID(table, uint32(i)); c.regionID(i) != id || c.regionIndex(id) != i || c.regionIndex(id+1) != -1 {
			t.Errorf("position %d has region %s, and region %s has position %d", i, c.regionID(i), id, c.regionIndex(id))
		}
		if r := c.Regions[i]; r.Fixed != want.fixed || r.Moved != want.moved {
			t.Errorf("%s: fixed %t, moved at %d, want %t and %d", want.what, r.Fixed, r.Moved, want.fixed, want.moved)
		}
	}
}

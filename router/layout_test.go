package router

import (
	"reflect"
	"strings"
	"testing"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

func TestLayouts(t *testing.T) {
	region := func(number uint32, leader uint64, demoting bool, replicas ...*storagepb.ReplicaRecord) *storagepb.RegionRecord {
		return &storagepb.RegionRecord{
			RegionId: uint64(metasrv.NewRegionID(7, number)), LeaderReplicaId: leader, Demoting: demoting, Replicas: replicas,
		}
	}
	replica := func(id, node uint64, inSync bool) *storagepb.ReplicaRecord {
		return &storagepb.ReplicaRecord{ReplicaId: id, NodeId: node, InSync: inSync, StorageGeneration: id}
	}
	route := StoredRoute{Table: 7, Value: state.Encode(&storagepb.RouteRecord{Replicas: 3, Regions: []*storagepb.RegionRecord{
		region(0, 12, false, replica(11, 1, true), replica(12, 2, true), replica(13, 3, true)),
		region(1, 21, false, replica(21, 1, true), replica(22, 2, false)),
		region(2, 31, true, replica(31, 3, true)),
		region(3, 0, false, replica(41, 3, true)),
		region(4, 0, false),
	}})}
	var got []Layout
	if err := route.Layouts(func(l Layout) {
		l.Nodes, l.Storages = append([]metasrv.NodeID(nil), l.Nodes...), append([]uint64(nil), l.Storages...)
		got = append(got, l)
	}); err != nil {
		t.Fatal(err)
	}
	want := []Layout{
		{metasrv.NewRegionID(7, 0), []metasrv.NodeID{2, 1, 3}, []uint64{12, 11, 13}, true, true},
		{metasrv.NewRegionID(7, 1), []metasrv.NodeID{1, 2}, []uint64{21, 22}, true, false},
		{metasrv.NewRegionID(7, 2), []metasrv.NodeID{3}, []uint64{31}, true, false},
		{metasrv.NewRegionID(7, 3), []metasrv.NodeID{3}, []uint64{41}, false, false},
		{metasrv.NewRegionID(7, 4), nil, nil, false, false},
	}
	if n := route.ReplicationFactor(); n != 3 {
		t.Errorf("%d replicas are wanted, want 3", n)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
	if err := (StoredRoute{Table: 7, Value: []byte{0xff}}).Layouts(func(Layout) {}); err == nil || !strings.Contains(err.Error(), "a stored record can't be read") {
		t.Errorf("a broken route has layouts (error: %v)", err)
	}
}

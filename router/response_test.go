package router

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// A response that is assembled from encoded routes has the same bytes as one from a Builder.
func TestResponsesMatchBuilder(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		nodes := rapid.SampledFrom([]uint64{3, 6, 40, 300}).Draw(t, "nodes")
		b := NewBuilder(func(metasrv.NodeID) string { return "" })
		want, a, w := &metasrvpb.RouteResponse{}, routeResponse{}, routeWriter{}
		for range rapid.IntRange(0, 12).Draw(t, "tables") {
			record := anyRecord(t, nodes)
			want.TableRoutes = append(want.TableRoutes, b.Add(record))
			r, err := w.encode(state.Encode(record.Table), StoredRoute{Table: metasrv.TableID(record.Table.Id), Value: state.Encode(record.Route)})
			if err != nil {
				t.Fatal(err)
			}
			a.add(r)
		}
		want.Peers = b.Peers()
		var got []byte
		for _, id := range a.nodes.ids {
			e := Encoder{nodes: NodeRecords{Value: func(state.View, metasrv.NodeID) []byte { return nil }}}
			got = append(got, e.peer(noView{}, id)...)
		}
		for _, r := range a.routes {
			got = a.appendRoute(got, r)
		}
		if plain := state.Encode(want); !bytes.Equal(got, plain) {
			decoded := &metasrvpb.RouteResponse{}
			err := proto.Unmarshal(got, decoded)
			t.Fatalf("encoded %v (%v)\nwant %v", decoded, err, want)
		}
	})
}

// noView is an empty state.
type noView struct{ state.View }

func (noView) Revision() uint64 { return 0 }

// anyRecord returns a public table. Its regions have 0 to 5 replicas on any of the nodes, and may
// have a leader.
func anyRecord(t *rapid.T, nodes uint64) Record {
	table := &storagepb.TableRecord{
		Id:        rapid.Uint64Range(1024, 1<<32).Draw(t, "table"),
		Name:      &metasrvpb.TableName{CatalogName: "c", SchemaName: "s", TableName: rapid.StringN(0, 200, 300).Draw(t, "name")},
		State:     metasrvpb.TableState_TABLE_STATE_PUBLIC,
		TableInfo: rapid.SliceOfN(rapid.Byte(), 0, 300).Draw(t, "info"),
	}
	route := &storagepb.RouteRecord{TableId: table.Id, RouteVersion: rapid.Uint64().Draw(t, "version")}
	for i, number := range rapid.SliceOfNDistinct(rapid.Uint32(), 0, 12, rapid.ID).Draw(t, "region numbers") {
		region := &storagepb.RegionRecord{
			RegionId: uint64(metasrv.NewRegionID(metasrv.TableID(table.Id), number)), PartitionNumber: uint32(i),
			LeaderEpoch: rapid.Uint64().Draw(t, "epoch"), ConfVersion: rapid.Uint64Range(0, 3).Draw(t, "conf"),
		}
		if rapid.Bool().Draw(t, "opaque") {
			region.Partition = &metasrvpb.Partition{ColumnList: [][]byte{[]byte("k")}, ValueList: [][]byte{rapid.SliceOf(rapid.Byte()).Draw(t, "bound")}}
		}
		for j := range rapid.IntRange(0, 5).Draw(t, "replicas") {
			region.Replicas = append(region.Replicas, &storagepb.ReplicaRecord{
				ReplicaId: uint64(j + 1), NodeId: rapid.Uint64Range(1, nodes).Draw(t, "node"),
			})
		}
		if n := len(region.Replicas); n > 0 {
			region.LeaderReplicaId = rapid.Uint64Range(0, uint64(n)).Draw(t, "leader")
		}
		route.Regions = append(route.Regions, region)
	}
	return Record{Table: table, Route: route}
}

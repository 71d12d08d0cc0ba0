package regioncmd

import (
	"slices"
	"testing"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The codec must yield the same rows as fully decoded regions, and survive any input.
func FuzzRegionRowCodec(f *testing.F) {
	const leader, learner = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER, metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
	full := &metasrvpb.RegionInfo{
		RegionId: 1<<42 + 1, TableName: &metasrvpb.TableName{CatalogName: "c", SchemaName: "s", TableName: "t"},
		TableState: metasrvpb.TableState_TABLE_STATE_PUBLIC, PartitionNumber: 9, LeaderEpoch: 3, ConfVersion: 4, Demoting: true, Problem: "p",
		Replicas: []*metasrvpb.Replica{
			{Role: leader, Peer: &metasrvpb.Peer{Id: 1, Addr: "a"}, Lost: true, Stat: &metasrvpb.RegionStat{ApproximateSize: 5, ApproximateRows: 6, Wcus: 7}},
			{Role: learner, Peer: &metasrvpb.Peer{Id: 2, Addr: "b"}},
			{InSync: true, Peer: &metasrvpb.Peer{Id: 1, Addr: "c"}},
		},
	}
	seed, _ := proto.Marshal(&metasrvpb.ListRegionsResponse{
		Header: &metasrvpb.ResponseHeader{Member: "m1"}, NextPageToken: "next",
		Regions: []*metasrvpb.RegionInfo{
			{}, full, full, {Replicas: []*metasrvpb.Replica{{Role: leader, Stat: &metasrvpb.RegionStat{}}}},
			{Replicas: []*metasrvpb.Replica{{Role: leader}, {}, {}}},
		},
	})
	f.Add(seed)
	f.Add(seed[:len(seed)/2])
	f.Fuzz(func(t *testing.T, encoded []byte) {
		codec, got, want := newRegionRowCodec(), &metasrvpb.ListRegionsResponse{}, &metasrvpb.ListRegionsResponse{}
		_ = codec.Unmarshal(mem.BufferSlice{mem.SliceBuffer(encoded)}, got)
		if (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(encoded, want) != nil {
			return
		}
		canonical, _ := proto.Marshal(want)
		var rows []regionRow
		for _, r := range want.Regions {
			rows = append(rows, newRegionRow(r, describe.TableName(r.TableName)))
		}
		want.Regions = nil
		if err := codec.Unmarshal(mem.BufferSlice{mem.SliceBuffer(canonical)}, got); err != nil || !proto.Equal(got, want) || !slices.Equal(codec.rows, rows) {
			t.Errorf("got %v, %q, %v; want %v, %q", got, codec.rows, err, want, rows)
		}
	})
}

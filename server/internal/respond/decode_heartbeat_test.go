package respond

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The test sets every scalar field of RegionStat, so it fails if the decoder lacks a new one.
func TestDecodeHeartbeatAgreesWithPackageProto(t *testing.T) {
	stat := &metasrvpb.RegionStat{
		TableName: &metasrvpb.TableName{TableName: "t"}, Attrs: map[string]string{"a": "b"},
		ReplicaStates: []*metasrvpb.ReplicaState{{ReplicaId: 1, Error: "full"}, {}},
		Role:          metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER, Demoted: true, Queries: 7, SchemaError: "refused", Damage: "torn",
	}
	m := stat.ProtoReflect()
	for i := range m.Descriptor().Fields().Len() {
		if f := m.Descriptor().Fields().Get(i); f.Kind() == protoreflect.Uint64Kind {
			m.Set(f, protoreflect.ValueOfUint64(1<<(2*f.Number())))
		} else if !m.Has(f) {
			t.Errorf("the test doesn't set %s", f.Name())
		}
	}
	encoded, err := proto.Marshal(&metasrvpb.HeartbeatRequest{Peer: &metasrvpb.Peer{Id: 1}, RegionStats: []*metasrvpb.RegionStat{stat, {}}, Sequence: 9})
	if err != nil {
		t.Fatal(err)
	}
	encoded = append(encoded, encoded...) // fields may come in any order
	for n := range len(encoded) + 1 {
		got, want := &metasrvpb.HeartbeatRequest{}, &metasrvpb.HeartbeatRequest{}
		err, wantErr := decodeHeartbeat(encoded[:n], got), proto.Unmarshal(encoded[:n], want)
		for _, s := range want.RegionStats {
			s.TableName, s.Attrs, s.Damage = nil, nil, ""
		}
		if (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(got, want) {
			t.Fatalf("%d bytes: got %v, %v; want %v, %v", n, got, err, want, wantErr)
		}
	}
}

// BenchmarkDecodeHeartbeat decodes the full report of a node with 1,000 replicas.
func BenchmarkDecodeHeartbeat(b *testing.B) {
	req := &metasrvpb.HeartbeatRequest{}
	for i := range uint64(1000) {
		req.RegionStats = append(req.RegionStats, &metasrvpb.RegionStat{
			RegionId: i << 32, ReplicaId: i, Role: metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER, LeaderEpoch: 1, ConfVersion: 2, ApproximateSize: 1 << 30,
			TableName: &metasrvpb.TableName{CatalogName: "greptime", SchemaName: "public", TableName: fmt.Sprint("table_", i)},
		})
	}
	encoded, _ := proto.Marshal(req)
	for name, decode := range map[string]func([]byte, *metasrvpb.HeartbeatRequest) error{
		"hand-written": decodeHeartbeat,
		"proto":        func(b []byte, req *metasrvpb.HeartbeatRequest) error { return proto.Unmarshal(b, req) },
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if err := decode(encoded, &metasrvpb.HeartbeatRequest{}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

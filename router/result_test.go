package router

import (
	"bytes"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// A result with a stored route behaves like any other TableResult when it is encoded, decoded or
// reflected.
func TestStoredResultIsATableResult(t *testing.T) {
	for _, options := range []map[string]string{nil, {"a": "b"}} { // with options protobuf encodes the schema
		want := &storagepb.TableResult{
			Table: &storagepb.TableRecord{Id: 1024, Name: &metasrvpb.TableName{TableName: "t"}, Schema: &metasrvpb.TableSchema{Options: options}},
			Route: &storagepb.RouteRecord{TableId: 1024, Regions: []*storagepb.RegionRecord{{RegionId: 7, Replicas: []*storagepb.ReplicaRecord{{NodeId: 1}}}}},
		}
		r := &lazyTableResult{table: want.Table, route: state.Encode(want.Route)}
		if got := state.Encode(r); !bytes.Equal(got, state.Encode(want)) {
			t.Errorf("it is encoded as %x, want %x", got, state.Encode(want))
		}
		if !proto.Equal(r.ProtoReflect().Interface(), want) {
			t.Errorf("protobuf sees %v, want %v", r.ProtoReflect().Interface(), want)
		}
		for form, result := range map[string]state.Result{"message": {Message: r}, "encoded": {Payload: state.Encode(r)}} {
			var full storagepb.TableResult
			if err := result.Decode(&full); err != nil || !proto.Equal(&full, want) {
				t.Errorf("%s: it is taken as %v, %v", form, &full, err)
			}
			var only TableOnly
			if err := result.Decode(&only); err != nil || !proto.Equal(only.Table, want.Table) {
				t.Errorf("%s: without the route it is %v, %v", form, only.Table, err)
			}
			if err := result.Decode(&storagepb.KvResult{}); form == "message" && (err == nil || !strings.Contains(err.Error(), "not a metasrv.storage.v1.KvResult")) {
				t.Errorf("it was taken for a result of another kind (error: %v)", err)
			}
		}
	}
}

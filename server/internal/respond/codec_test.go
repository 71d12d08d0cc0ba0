package respond

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Encoded routes are sent unchanged after the header. Large ones must not be copied, because that
// costs a fifth of the time to route a hundred tables.
func TestRoutesAreSentAsTheyAre(t *testing.T) {
	for _, size := range []int{0, 10, 100_000} {
		routes := protowire.AppendBytes(protowire.AppendTag(nil, 3, protowire.BytesType), make([]byte, size))
		resp := &metasrvpb.RouteResponse{Header: &metasrvpb.ResponseHeader{Revision: 7}}
		resp.ProtoReflect().SetUnknown(routes)
		want, err := proto.Marshal(resp)
		if err != nil {
			t.Fatal(err)
		}
		for range 2 { // encoding must not change the message
			got, err := NewCodec(nil, nil).Marshal(resp)
			if err != nil || !bytes.Equal(got.Materialize(), want) {
				t.Fatalf("%d bytes of routes are sent as %d, %v; want %d", size, got.Len(), err, len(want))
			}
			if last := got[len(got)-1].ReadOnlyData(); size > ZeroCopyThresholdBytes && &last[0] != &routes[0] {
				t.Error("large routes were copied")
			}
		}
	}
}

// Large values in the messages of a watch are not copied, because each slow client leaves messages
// in memory. The messages mean the same as those of the protobuf library.
func TestWatchedValuesAreNotCopied(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		var large []*metasrvpb.KeyValue
		pair := func(name string) *metasrvpb.KeyValue {
			if !rapid.Bool().Draw(t, "has "+name) {
				return nil
			}
			p := &metasrvpb.KeyValue{Key: []byte(name), ModRevision: rapid.Uint64().Draw(t, "revision"), Version: 1}
			if size := rapid.SampledFrom([]int{0, 1, ZeroCopyThresholdBytes, ZeroCopyThresholdBytes + 1, 20_000}).Draw(t, "size"); size > 0 {
				p.Value = bytes.Repeat([]byte{7}, size)
			}
			if len(p.Value) > ZeroCopyThresholdBytes {
				large = append(large, p)
			}
			return p
		}
		m := &metasrvpb.WatchResponse{Header: &metasrvpb.ResponseHeader{Member: "m1"}, Revision: rapid.Uint64().Draw(t, "revision")}
		for range rapid.IntRange(0, 5).Draw(t, "events") {
			m.Events = append(m.Events, &metasrvpb.WatchEvent{Type: metasrvpb.WatchEvent_TYPE_PUT, Kv: pair("key"), PrevKv: pair("previous")})
		}
		encoded, err := NewCodec(nil, nil).Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		got := &metasrvpb.WatchResponse{}
		if err := proto.Unmarshal(encoded.Materialize(), got); err != nil {
			t.Fatal(err)
		}
		if !proto.Equal(m, got) {
			t.Errorf("%v became %v", m, got)
		}
		for _, p := range large {
			if !slices.ContainsFunc(encoded, func(part mem.Buffer) bool { return part.Len() > 0 && &part.ReadOnlyData()[0] == &p.Value[0] }) {
				t.Error("a large value was copied")
			}
		}
	})
}

// Many clients may read the same large value slowly. They share the value in the state.
func TestReadValuesAreNotCopied(t *testing.T) {
	for _, size := range []int{0, ZeroCopyThresholdBytes, ZeroCopyThresholdBytes + 1, 1 << 20} {
		pair := &metasrvpb.KeyValue{Key: []byte("k"), Value: make([]byte, size), CreateRevision: 1, ModRevision: 2, Version: 3}
		m := &metasrvpb.RangeResponse{Header: &metasrvpb.ResponseHeader{Member: "m1"}, Kvs: []*metasrvpb.KeyValue{pair}, More: true, Count: 1}
		encoded, err := NewCodec(nil, nil).Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		got := &metasrvpb.RangeResponse{}
		if err := proto.Unmarshal(encoded.Materialize(), got); err != nil || !proto.Equal(m, got) {
			t.Errorf("a response with %d bytes has changed: %v", size, err)
		}
		if shared := encoded[len(encoded)-1].ReadOnlyData(); size > ZeroCopyThresholdBytes && &shared[0] != &pair.Value[0] {
			t.Errorf("a value of %d bytes was copied", size)
		}
	}
}

// A long report must be decoded in a slot, because decoding takes as much work as comparing it.
func TestLongListsAreDecodedInSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots := heartbeat.NewSlots(1)
		c := NewCodec(slots, nil)
		long := &metasrvpb.HeartbeatRequest{}
		for i := range uint64(1000) {
			long.RegionStats = append(long.RegionStats, &metasrvpb.RegionStat{RegionId: i, ReplicaId: i})
		}
		decode := func(m *metasrvpb.HeartbeatRequest) (decoded chan error) {
			encoded, err := proto.Marshal(m)
			if err != nil {
				t.Fatal(err)
			}
			decoded = make(chan error, 1)
			go func() {
				decoded <- c.Unmarshal(mem.BufferSlice{mem.SliceBuffer(encoded)}, &metasrvpb.HeartbeatRequest{})
			}()
			synctest.Wait()
			return decoded
		}
		if err := slots.Acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		waits, short := decode(long), decode(&metasrvpb.HeartbeatRequest{Sequence: 1})
		if len(waits) != 0 || len(short) != 1 {
			t.Errorf("without a slot %d long and %d short lists were decoded", len(waits), len(short))
		}
		slots.Release()
		if err := <-waits; err != nil {
			t.Error(err)
		}
	})
}

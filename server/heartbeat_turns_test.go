package server

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The heartbeats of all streams share the turns of the member. If several heartbeats of one stream
// wait, only the latest needs a response.
func TestBeatsThatPileUp(t *testing.T) {
	m := startLeader(t, func(c *Config) { c.HeartbeatInterval, c.RegionLease = 20*time.Second, 50*time.Second })
	d := m.addDatanode(t, 1)
	eventually(t, "a beat that stays without an answer", func() bool {
		if err := m.services.turns.Acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		taken := m.services.beats.Beats.Load()
		const beats = 3
		for range beats {
			d.sequence++
			if err := d.stream.Send(&metasrvpb.HeartbeatRequest{Peer: &metasrvpb.Peer{Id: 1, Addr: "127.0.0.1:1"}, Sequence: d.sequence}); err != nil {
				t.Fatal(err)
			}
		}
		if m.services.beats.Beats.Load() != taken {
			t.Fatal("a beat was taken without a turn")
		}
		m.services.turns.Release()
		for answered := uint64(0); answered < d.sequence; {
			resp, err := d.stream.Recv()
			if err != nil {
				t.Fatal(err)
			}
			answered = resp.GetSequence()
		}
		return m.services.beats.Superseded.Load() > 0
	})
}

// A long report must be decoded in a turn, because decoding takes as much work as comparing it.
func TestLongListsAreDecodedInTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := heartbeat.NewSlots(1)
		c := newCodec(turns)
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
		if err := turns.Acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		waits, short := decode(long), decode(&metasrvpb.HeartbeatRequest{Sequence: 1})
		if len(waits) != 0 || len(short) != 1 {
			t.Errorf("without a turn %d long and %d short lists were decoded", len(waits), len(short))
		}
		turns.Release()
		if err := <-waits; err != nil {
			t.Error(err)
		}
	})
}

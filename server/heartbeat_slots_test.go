package server

import (
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The heartbeats of all streams share the slots of the member. If several heartbeats of one stream
// wait, only the latest needs a response.
func TestBeatsThatPileUp(t *testing.T) {
	m := startLeader(t, func(c *Config) { c.HeartbeatInterval, c.RegionLease = 20*time.Second, 50*time.Second })
	d := m.addDatanode(t, 1)
	eventually(t, "a beat that stays without a response", func() bool {
		if err := m.services.heartbeatSlots.Acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		taken := m.heartbeatMetrics.Beats.Load()
		const beats = 3
		for range beats {
			d.sequence++
			if err := d.stream.Send(&metasrvpb.HeartbeatRequest{Peer: &metasrvpb.Peer{Id: 1, Addr: "127.0.0.1:1"}, Sequence: d.sequence}); err != nil {
				t.Fatal(err)
			}
		}
		if m.heartbeatMetrics.Beats.Load() != taken {
			t.Fatal("a beat was taken without a slot")
		}
		m.services.heartbeatSlots.Release()
		for answered := uint64(0); answered < d.sequence; {
			resp, err := d.stream.Recv()
			if err != nil {
				t.Fatal(err)
			}
			answered = resp.GetSequence()
		}
		return m.heartbeatMetrics.Superseded.Load() > 0
	})
}

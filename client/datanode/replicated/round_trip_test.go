package replicated

import (
	"context"
	"fmt"
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// inZones returns a kind whose datanodes have the given zones, in the order of their ids.
func inZones(zones ...string) kind {
	return func(c *cluster) func(context.Context, Config) error {
		run := inMemory(c)
		return func(ctx context.Context, cfg Config) error {
			cfg.Labels = map[string]string{"zone": zones[cfg.ID-1]}
			return run(ctx, cfg)
		}
	}
}

func (c *cluster) setRoundTrip(one, other string, roundTrip time.Duration) {
	c.net.Delay(one, other, roundTrip/2)
	c.net.Delay(other, one, roundTrip/2)
}

// wantRoundTrips compares the round trips of a node in milliseconds, such as "30 2:b=40".
func (c *cluster) wantRoundTrips(id uint64, want string) {
	c.t.Helper()
	resp, err := c.Metasrv().Cluster().ListNodes(c.t.Context(), &metasrvpb.ListNodesRequest{})
	c.must(err)
	n := resp.GetNodes()[id-1]
	got := fmt.Sprint(n.GetRoundTripUs() / 1000)
	for _, p := range n.GetPeerRoundTrips() {
		got += fmt.Sprintf(" %d:%s=%d", p.GetNodeId(), p.GetZone(), p.GetRoundTripUs()/1000)
	}
	if got != want {
		c.t.Errorf("node %d has the round trips %q, want %q", id, got, want)
	}
}

func TestDatanodesReportTheirRoundTrips(t *testing.T) {
	simulateWith(t, inZones("a", "b", "c"), 1, func(t *testing.T, c *cluster) {
		a, b, far := c.nodes[0], c.nodes[1], c.nodes[2]
		c.setRoundTrip(a.ip, memberHost, 2*time.Millisecond)
		c.setRoundTrip(b.ip, memberHost, 30*time.Millisecond)
		c.setRoundTrip(far.ip, memberHost, 80*time.Millisecond)
		c.setRoundTrip(a.ip, b.ip, 32*time.Millisecond)
		c.setRoundTrip(a.ip, far.ip, 82*time.Millisecond)
		c.setRoundTrip(b.ip, far.ip, 60*time.Millisecond)
		c.net.Lose(far.ip, a.ip, 0.02)
		c.net.Lose(far.ip, memberHost, 0.02)
		c.underLoad(time.Second, func() { time.Sleep(45 * time.Second) })
		c.wantRoundTrips(1, "2 2:b=32 3:c=82")
		c.wantRoundTrips(2, "30 1:a=32 3:c=60")
		c.wantRoundTrips(3, "80 1:a=82 2:b=60")

		c.net.Hold(a.ip, b.ip)
		time.Sleep(10 * time.Second)
		c.wantRoundTrips(1, "2 3:c=82")

		c.kill(far)
		time.Sleep(10 * time.Second)
		c.wantRoundTrips(3, "0")
	})
}

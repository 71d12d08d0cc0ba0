package client

import (
	"context"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// threeMembers starts two followers and a metasrv leader, in this order. All of them serve reads of
// the state.
func threeMembers(t *testing.T) (ms []*fakeMember, addrs []string) {
	t.Helper()
	for range 3 {
		m := startMember(t)
		ms, addrs = append(ms, m), append(addrs, m.addr)
	}
	for i, m := range ms {
		m.onUnary(func(_ context.Context, method string, _ proto.Message) (proto.Message, error) {
			switch {
			case method == rangeMethod:
				return &metasrvpb.RangeResponse{}, nil
			case i < 2:
				return nil, refusal(metasrv.ErrNotLeader, &metasrvpb.NotLeader{Leader: &metasrvpb.Member{GrpcAddr: addrs[2]}})
			}
			return &metasrvpb.StatsResponse{}, nil
		})
	}
	return ms, addrs
}

func reads(t *testing.T, c *Client, n int) {
	t.Helper()
	for range n {
		if _, err := c.Store().Range(t.Context(), &metasrvpb.RangeRequest{}); err != nil {
			t.Fatal(err)
		}
	}
}

func wantCounts(t *testing.T, ms []*fakeMember, method string, want ...int) {
	t.Helper()
	for i, m := range ms {
		if n := m.count(method); n != want[i] {
			t.Errorf("member %d was asked %d times for %s, want %d", i, n, method, want[i])
		}
	}
}

func TestReadFrom(t *testing.T) {
	for name, test := range map[string]struct {
		from ReadFrom
		want []int
	}{
		"leader":  {ReadFromLeader, []int{0, 0, 6}},
		"any":     {ReadFromAny, []int{2, 2, 2}},
		"nearest": {ReadFromNearest, []int{6, 0, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				ms, addrs := threeMembers(t)
				c := dial(t, func(cfg *Config) { cfg.ReadFrom = test.from }, addrs...)
				c.members.setLeader(addrs[2])
				reads(t, c, 6)
				wantCounts(t, ms, rangeMethod, test.want...)
				// Data that only the metasrv leader knows is requested from it directly.
				if _, err := c.Cluster().Stats(t.Context(), &metasrvpb.StatsRequest{}); err != nil {
					t.Fatal(err)
				}
				wantCounts(t, ms, metasrvpb.Cluster_Stats_FullMethodName, 0, 0, 1)
				if c.Leader() != addrs[2] {
					t.Errorf("%s is taken for the metasrv leader", c.Leader())
				}
			})
		})
	}
}

// ReadFromAny also uses the learned members.
func TestReadFromAnyLearnsWhomToAsk(t *testing.T) {
	simulate(t, func(t *testing.T) {
		second, _ := clusterMember(t, 11)
		first, _ := clusterMember(t, 11, second.addr)
		c := dial(t, func(cfg *Config) { cfg.ReadFrom = ReadFromAny }, first.addr)
		eventually(t, "the learned member is asked", func() bool {
			reads(t, c, 1)
			return second.count(rangeMethod) > 0
		})
	})
}

// If the nearest member does not know whether its state is current, or is unavailable, the client
// asks another member. For a while, it then asks that member first.
func TestReadFromNearestDoesWithoutIt(t *testing.T) {
	simulate(t, func(t *testing.T) {
		ms, addrs := threeMembers(t)
		c := dial(t, func(cfg *Config) { cfg.ReadFrom = ReadFromNearest }, addrs...)
		ms[0].respond(nil, refusal(metasrv.ErrNotReady))
		reads(t, c, 5)
		if n := ms[0].count(rangeMethod); n != 1 {
			t.Errorf("a member that is not ready was asked %d times", n)
		}
		ms[1].stop()
		reads(t, c, 3)
		if n := ms[2].count(rangeMethod); n < 3 {
			t.Errorf("the last member was asked %d times", n)
		}
	})
}

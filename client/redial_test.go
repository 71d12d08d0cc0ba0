package client

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// via makes a client reach the address that route returns, for each connection.
func via(t *testing.T, route func(addr string) string) func(*Config) {
	return func(cfg *Config) {
		cfg.CallTimeout = 10 * time.Second
		cfg.DialOptions = append(cfg.DialOptions, grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			return networkOf(t).Dial(ctx, route(addr))
		}))
	}
}

// The client reaches only a load balancer. Followers name an address that is closed to it.
func TestBehindALoadBalancer(t *testing.T) {
	for name, advertised := range map[string]string{"members advertise their own addresses": "10.0.0.1:3002", "or the load balancer": "10.0.0.9:3002"} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				leader, written := clusterMember(t, 11)
				follower, closed := startMember(t), deadAddr(t)
				follower.follows(advertised)
				var rotation atomic.Int32
				for range 3 {
					c := dial(t, via(t, func(addr string) string {
						if addr != "10.0.0.9:3002" {
							return closed
						}
						return []string{leader.addr, follower.addr, follower.addr, follower.addr}[rotation.Add(1)%4]
					}), "10.0.0.9:3002")
					mustPut(t, c)
				}
				if written() != 3 {
					t.Errorf("%d of 3 writes were executed", written())
				}
			})
		})
	}
}

// Followers name a leader that has failed. Many calls wait, and must not flood them with
// connections.
func TestRedialsAreBounded(t *testing.T) {
	simulate(t, func(t *testing.T) {
		follower := startMember(t)
		follower.follows(deadAddr(t))
		var dials atomic.Int32
		c := dial(t, via(t, func(addr string) string {
			if addr == follower.addr {
				dials.Add(1)
			}
			return addr
		}), follower.addr)
		var calls sync.WaitGroup
		for range 20 {
			calls.Go(func() { _ = rangeAll(contextFor(t, time.Second), c) }) // there is no leader
		}
		if calls.Wait(); dials.Load() < 2 || dials.Load() > 11 {
			t.Errorf("%d connections in a second", dials.Load())
		}
	})
}

// A name leads to another cluster for some time. The client must not keep that connection.
func TestNameIsResolvedAgainAfterAnotherCluster(t *testing.T) {
	simulate(t, func(t *testing.T) {
		own, written := clusterMember(t, 11)
		foreign, _ := clusterMember(t, 12)
		var stale atomic.Bool
		stale.Store(true)
		c := dial(t, via(t, func(string) string {
			if stale.Load() {
				return foreign.addr
			}
			return own.addr
		}), "10.0.0.9:3002")
		c.identities.current.Store(&clusterIdentity{cluster: 11})
		if _, err := put(t.Context(), c, "k"); err == nil {
			t.Fatal("another cluster has executed a write")
		}
		stale.Store(false)
		eventually(t, "a write is executed", func() bool { _, err := put(t.Context(), c, "k"); return err == nil && written() == 1 })
	})
}

func TestAnnouncedMembersAreLearnedAtOnce(t *testing.T) {
	simulate(t, func(t *testing.T) {
		first, added := startMember(t), startMember(t)
		var grown atomic.Uint32
		first.onUnary(func(_ context.Context, _ string, request proto.Message) (proto.Message, error) {
			n := grown.Load()
			h := &metasrvpb.ResponseHeader{ClusterId: 11, AgeMs: proto.Uint64(1), MembersDigest: 1 + n}
			if _, lists := request.(*metasrvpb.ListMembersRequest); !lists {
				return &metasrvpb.RangeResponse{Header: h}, nil
			}
			members := []*metasrvpb.Member{{GrpcAddr: first.addr}, {GrpcAddr: added.addr}}
			return &metasrvpb.ListMembersResponse{Header: h, ConfigurationIndex: uint64(1 + n), Members: members[:1+n]}, nil
		})
		c := dial(t, nil, first.addr)
		for n := range uint32(2) {
			grown.Store(n)
			if err := rangeAll(t.Context(), c); err != nil {
				t.Fatal(err)
			}
			if time.Sleep(time.Second); c.members.isKnown(added.addr) != (n == 1) {
				t.Errorf("with %d members, the second one is known: %t", 1+n, n != 1)
			}
		}
	})
}

package client

import (
	"context"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// clusterMember starts a leading member of a cluster. It lists the members in names, and refuses
// requests for other clusters.
func clusterMember(t *testing.T, cluster uint64, names ...string) (m *fakeMember, writes func() int) {
	t.Helper()
	return clusterMemberAt(t, "127.0.0.1:0", cluster, names...)
}

func clusterMemberAt(t *testing.T, at string, cluster uint64, names ...string) (m *fakeMember, writes func() int) {
	t.Helper()
	var executed int
	m = startMemberAt(t, at, func(m *fakeMember) {
		m.onUnary(func(_ context.Context, _ string, request proto.Message) (proto.Message, error) {
			if want := headerOf(request).GetClusterId(); want != 0 && want != cluster {
				return nil, refusal(metasrv.ErrClusterMismatch.With("the request is for cluster %d, this is cluster %d", want, cluster))
			}
			h := &metasrvpb.ResponseHeader{ClusterId: cluster, AgeMs: proto.Uint64(1)}
			switch request.(type) {
			case *metasrvpb.ListMembersRequest:
				response := &metasrvpb.ListMembersResponse{Header: h, Members: []*metasrvpb.Member{{GrpcAddr: m.addr}}}
				for _, addr := range names {
					response.Members = append(response.Members, &metasrvpb.Member{GrpcAddr: addr})
				}
				return response, nil
			case *metasrvpb.AskLeaderRequest:
				return &metasrvpb.AskLeaderResponse{Header: h}, nil
			case *metasrvpb.PutRequest:
				m.mu.Lock()
				executed++
				m.mu.Unlock()
				return &metasrvpb.PutResponse{Header: h}, nil
			}
			return &metasrvpb.RangeResponse{Header: h}, nil
		})
	})
	return m, func() int {
		m.mu.Lock()
		defer m.mu.Unlock()
		return executed
	}
}

func mustPut(t *testing.T, c *Client) {
	t.Helper()
	if _, err := c.Store().Put(t.Context(), &metasrvpb.PutRequest{Key: []byte("k")}); err != nil {
		t.Error(err)
	}
}

// The address of a removed member may later belong to another cluster. A client that has learned
// the address writes nothing there, and continues with the remaining members.
func TestLearnedAddressOfAnotherCluster(t *testing.T) {
	simulate(t, func(t *testing.T) {
		foreign, written := clusterMember(t, 12)
		third, _ := clusterMember(t, 11)
		first, _ := clusterMember(t, 11, foreign.addr, third.addr)
		c := dial(t, nil, first.addr)
		mustPut(t, c)
		eventually(t, "the members are learned", func() bool { return c.members.isKnown(third.addr) })
		first.stop()
		for range 3 {
			mustPut(t, c)
			c.members.setLeader(foreign.addr) // as a member does that does not know of the removal
			if err := rangeAll(t.Context(), c); err != nil {
				t.Error(err)
			}
			c.members.setLeader(foreign.addr)
		}
		if n := written(); n != 0 {
			t.Errorf("%d writes were executed by another cluster", n)
		}
	})
}

// A client leaves configured endpoints that belong to another cluster now, as long as one member of
// its own cluster responds. If none does, the call fails at once with the reason.
func TestEndpointsOfAnotherCluster(t *testing.T) {
	simulate(t, func(t *testing.T) {
		own, _ := clusterMember(t, 11)
		foreign, written := clusterMember(t, 12)
		c := dial(t, nil, own.addr, foreign.addr)
		mustPut(t, c)
		for range 3 {
			c.members.setLeader(foreign.addr)
			mustPut(t, c)
			c.members.setLeader(foreign.addr)
			if err := rangeAll(t.Context(), c); err != nil {
				t.Error(err)
			}
		}
		if n := written(); n != 0 {
			t.Errorf("%d writes were executed by another cluster", n)
		}

		other, _ := clusterMember(t, 12)
		c = dial(t, func(cfg *Config) { cfg.CallTimeout = time.Hour }, foreign.addr, other.addr)
		c.identities.current.Store(&clusterIdentity{cluster: 11})
		wantIs(t, rangeAll(t.Context(), c), metasrv.ErrClusterMismatch)
	})
}

// A new cluster is set up at the same addresses while a client makes no calls. It executes none of
// the client's writes.
func TestOtherClusterBehindTheSameAddress(t *testing.T) {
	simulate(t, func(t *testing.T) {
		own, _ := clusterMember(t, 11)
		c := dial(t, func(cfg *Config) { cfg.CallTimeout = time.Second }, own.addr)
		mustPut(t, c)
		own.stop()
		_, written := clusterMemberAt(t, own.addr, 12)
		_, err := c.Store().Put(t.Context(), &metasrvpb.PutRequest{Key: []byte("k")})
		wantIs(t, err, metasrv.ErrClusterMismatch)
		if n := written(); n != 0 {
			t.Errorf("%d writes were executed by another cluster", n)
		}
	})
}

// A datanode that reaches another cluster at one address continues with its own cluster.
func TestHeartbeatsLeaveAnotherCluster(t *testing.T) {
	simulate(t, func(t *testing.T) {
		foreign, _ := clusterMember(t, 12)
		m, f := leaderMember(t)
		f.cluster = 11
		other := &fakeLeader{end: refusal(metasrv.ErrClusterMismatch.With("the request is for cluster 11"))}
		foreign.onStream(other.serve)
		beatFrom(t, dial(t, nil, foreign.addr, m.addr), func(cfg *HeartbeatConfig) { cfg.ClusterID = 11 })
		f.await(t, 3)
	})
}

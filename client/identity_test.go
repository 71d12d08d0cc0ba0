package client

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// identityMember is a member of a cluster in a given incarnation. It counts the requests that it
// executes.
type identityMember struct {
	*fakeMember
	identity atomic.Pointer[clusterIdentity]
	executed atomic.Int32
	sessions atomic.Uint64
}

func startIdentityMember(t *testing.T, l clusterIdentity) *identityMember {
	m := &identityMember{fakeMember: startMember(t)}
	m.identity.Store(&l)
	m.onUnary(func(_ context.Context, _ string, request proto.Message) (proto.Message, error) {
		l := m.identity.Load()
		h := &metasrvpb.ResponseHeader{ClusterId: l.cluster, ClusterIncarnation: l.incarnation, ClusterGeneration: l.generation, ClusterRestoredAtMs: l.restoredAt}
		switch r := request.(type) {
		case *metasrvpb.OpenSessionRequest:
			return &metasrvpb.OpenSessionResponse{Header: h, Session: l.generation<<32 + m.sessions.Add(1)}, nil
		case *metasrvpb.ListMembersRequest:
			return &metasrvpb.ListMembersResponse{Header: h}, nil
		case *metasrvpb.PutRequest:
			switch {
			case r.Header.ClusterIncarnation != 0 && r.Header.ClusterIncarnation != l.incarnation:
				return nil, refusal(metasrv.ErrClusterMismatch.With("the request is for another incarnation"))
			case r.Header.RequestId.Session>>32 != l.generation:
				return nil, refusal(metasrv.ErrSessionExpired)
			case r.Header.ClusterIncarnation != l.incarnation:
				return nil, refusal(metasrv.ErrInternal.With("a write names no incarnation"))
			}
			m.executed.Add(1)
			return &metasrvpb.PutResponse{Header: h}, nil
		default:
			return &metasrvpb.RangeResponse{Header: h}, nil
		}
	})
	return m
}

// Rule 14 of docs/correctness.md: a write that began in an earlier incarnation of the cluster is
// refused, even if the client had a session. The next write is executed in a session of the new
// incarnation.
func TestWritesOfAnEarlierIncarnationAreRefused(t *testing.T) {
	for name, l := range map[string]clusterIdentity{"the first incarnation": {cluster: 11}, "a later incarnation": {11, 77, 1, 0, false}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				m := startIdentityMember(t, l)
				c := dial(t, nil, m.addr)
				if _, err := put(t.Context(), c, "a"); err != nil {
					t.Fatal(err)
				}
				m.identity.Store(&clusterIdentity{11, 99, l.generation + 1, 0, false})
				_, err := put(t.Context(), c, "a")
				wantIs(t, err, metasrv.ErrClusterMismatch)
				if n := m.executed.Load(); n != 1 {
					t.Errorf("%d writes were executed, want 1", n)
				}
				if _, err := put(t.Context(), c, "a"); err != nil {
					t.Errorf("the next write: %v", err)
				}
				if c.restoreCount() != 1 {
					t.Errorf("%d changes of incarnation", c.restoreCount())
				}
			})
		})
	}
}

// The client ignores responses from members in an earlier incarnation, and asks another member.
func TestResponsesOfAnEarlierIncarnationAreNotUsed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		outdated, current := startIdentityMember(t, clusterIdentity{11, 77, 1, 0, false}), startIdentityMember(t, clusterIdentity{11, 99, 2, 0, false})
		c := dial(t, nil, current.addr, outdated.addr)
		if err := rangeAll(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		c.members.setLeader(outdated.addr)
		if err := rangeAll(t.Context(), c); err != nil {
			t.Errorf("a read: %v", err)
		}
		c.members.setLeader(outdated.addr)
		if _, err := put(t.Context(), c, "a"); err != nil {
			t.Errorf("a write: %v", err)
		}
		if outdated.executed.Load() != 0 || current.executed.Load() != 1 || c.restoreCount() != 0 {
			t.Errorf("%d writes in the past, %d in the present, %d changes of incarnation", outdated.executed.Load(), current.executed.Load(), c.restoreCount())
		}
		current.stop()
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		if err := rangeAll(ctx, c); err == nil || !strings.Contains(err.Error(), "which was restored or recovered since") {
			t.Errorf("a read where only the earlier incarnation responds: %v", err)
		}
	})
}

// Each restore of one backup has the same generation, and an older backup has a lower one. The
// client follows the restore that was made last.
func TestLatestRestoreIsFollowed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := startIdentityMember(t, clusterIdentity{11, 97, 2, 1000, false})
		c := dial(t, nil, m.addr)
		for i, next := range []clusterIdentity{{11, 97, 2, 1000, false}, {11, 98, 2, 2000, false}, {11, 99, 1, 3000, false}} {
			m.identity.Store(&next)
			if err := rangeAll(t.Context(), c); err != nil || c.restoreCount() != uint64(i) {
				t.Errorf("%+v: %v, %d changes of incarnation", next, err, c.restoreCount())
			}
		}
		m.identity.Store(&clusterIdentity{11, 98, 2, 2000, false})
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		if err := rangeAll(ctx, c); err == nil || !strings.Contains(err.Error(), "which was restored or recovered since") {
			t.Errorf("a read from an earlier restore: %v", err)
		}
	})
}

// A client never mixes two clusters, or two incarnations that were restored from the same state.
func TestClustersAreNotMixed(t *testing.T) {
	for name, tt := range map[string]struct {
		other clusterIdentity
		want  string
	}{
		"twin":    {clusterIdentity{11, 98, 2, 0, false}, "restored or recovered twice"},
		"another": {clusterIdentity{12, 99, 2, 0, false}, "belongs to cluster 12, not to cluster 11"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				m := startIdentityMember(t, clusterIdentity{11, 99, 2, 0, false})
				c := dial(t, nil, m.addr)
				if err := rangeAll(t.Context(), c); err != nil {
					t.Fatal(err)
				}
				m.identity.Store(&tt.other)
				err := rangeAll(t.Context(), c)
				if err == nil || !strings.Contains(err.Error(), tt.want) {
					t.Errorf("%v, want %q", err, tt.want)
				}
				wantIs(t, err, metasrv.ErrClusterMismatch)
			})
		})
	}
}

// Routes of an earlier incarnation are discarded, whichever response shows the new incarnation.
func TestRoutesOfAnEarlierIncarnationAreForgotten(t *testing.T) {
	s := newScriptedRouter()
	s.put(routeOf("cpu", 1024, 1))
	c := s.cache(t)
	var number uint64
	c.restoreCount = func() uint64 { return number }
	mustGet(t, c, "cpu")
	s.put(routeOf("cpu", 2048, 1))
	if r := mustGet(t, c, "cpu"); r.ID != 1024 {
		t.Errorf("fetched again without a reason: table %d", r.ID)
	}
	number++
	if r := mustGet(t, c, "cpu"); r.ID != 2048 {
		t.Errorf("the route of the lost state is still used: table %d", r.ID)
	}
	client := dial(t, nil, deadAddr(t))
	client.identities.changeCount.Store(7)
	if got := NewRouteCache(client).restoreCount(); got != 7 {
		t.Errorf("a cache on a client sees incarnation %d", got)
	}
}

// A node ignores instructions from a metasrv leader of an earlier incarnation. It continues in the
// new incarnation by itself.
func TestHeartbeatsIgnoreAnEarlierIncarnation(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m, f := leaderMember(t)
		f.cluster = 11
		f.payload = [][]byte{dropRegion(t, 1)}
		c := dial(t, nil, m.addr)
		if err := c.identities.observe("elsewhere", &metasrvpb.RangeResponse{Header: &metasrvpb.ResponseHeader{ClusterId: 11, ClusterIncarnation: 99, ClusterGeneration: 1}}); err != nil {
			t.Fatal(err)
		}
		var done atomic.Int32
		task, _ := beatFrom(t, c, func(cfg *HeartbeatConfig) {
			cfg.OnInstruction = func(context.Context, *metasrvpb.Instruction) error {
				done.Add(1)
				return nil
			}
		})
		f.await(t, 3)
		if task.Incarnation() != 0 || done.Load() != 0 {
			t.Errorf("registered as %d, %d instructions done for a metasrv leader of the past", task.Incarnation(), done.Load())
		}
		f.set(func() { f.identity = clusterIdentity{11, 99, 1, 0, false} })
		eventually(t, "the node is registered in the new incarnation", func() bool { return task.Incarnation() == 5 && done.Load() > 0 })
	})
}

package client

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	askLeaderMethod = metasrvpb.Heartbeat_AskLeader_FullMethodName
	// slowPutTime is far above overdueAfter, and below the attempt timeout of dial.
	slowPutTime = 1900 * time.Millisecond
)

// role describes how a member responds. The zero value responds at once, and knows no leader.
type role struct {
	id     string
	leader *fakeMember
	// stall delays all responses, and putTime only the responses to puts.
	stall, putTime time.Duration
}

// play makes m respond in the role r. It executes puts even if it is no leader.
func (f *fakeCluster) play(m *fakeMember, r role) {
	header := &metasrvpb.ResponseHeader{Member: r.id}
	m.onUnary(func(ctx context.Context, method string, request proto.Message) (proto.Message, error) {
		response, err := f.serve(ctx, method, request)
		delay := r.stall
		switch reply := response.(type) {
		case *metasrvpb.PutResponse:
			delay += r.putTime
			response = &metasrvpb.PutResponse{Header: header}
		case *metasrvpb.OpenSessionResponse:
			reply.Header = header
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(delay):
		}
		if method != askLeaderMethod {
			return response, err
		}
		if r.leader == nil {
			return &metasrvpb.AskLeaderResponse{Header: header}, nil
		}
		return &metasrvpb.AskLeaderResponse{Header: header, Leader: &metasrvpb.Peer{Addr: r.leader.addr}}, nil
	})
}

// startLedByFirst starts the members m0, m1 and so on, and a client that has written to m0.
func startLedByFirst(t *testing.T, count int) (*fakeCluster, []*fakeMember, *Client) {
	f := newFakeCluster()
	var members []*fakeMember
	var endpoints []string
	for i := range count {
		members = append(members, startMember(t))
		endpoints = append(endpoints, members[i].addr)
		f.play(members[i], role{id: fmt.Sprint("m", i), leader: members[0]})
	}
	c := dial(t, nil, endpoints...)
	c.members.setLeader(endpoints[0])
	timePut(t, c, "first")
	return f, members, c
}

func timePut(t *testing.T, c *Client, key string) time.Duration {
	began := time.Now()
	if _, err := put(t.Context(), c, key); err != nil {
		t.Error(err)
	}
	return time.Since(began)
}

// The old leader executes the put before it falls silent, together with a second member.
func TestCallMovesToTheSuccessorOfASilentLeader(t *testing.T) {
	const electionTime = 700 * time.Millisecond
	simulate(t, func(t *testing.T) {
		f, m, c := startLedByFirst(t, 5)
		f.play(m[0], role{stall: time.Hour})
		m[1].hangs()
		time.AfterFunc(electionTime, func() {
			for i := 2; i < len(m); i++ {
				f.play(m[i], role{id: fmt.Sprint("m", i), leader: m[3]})
			}
		})
		if took := timePut(t, c, "k"); took > electionTime+2*leaderPollInterval {
			t.Errorf("the put took %s", took)
		}
		if n := f.executions("k"); n != 1 {
			t.Errorf("the put was executed %d times", n)
		}
		if c.Leader() != m[3].addr {
			t.Errorf("the client's leader is %s, want %s", c.Leader(), m[3].addr)
		}
		if n := m[2].count(putMethod) + m[4].count(putMethod); n != 0 {
			t.Errorf("the followers got %d puts", n)
		}
	})
}

func TestNewClientLeavesASilentFirstEndpoint(t *testing.T) {
	simulate(t, func(t *testing.T) {
		silent := startMember(t)
		silent.hangs()
		leader := startMember(t)
		leader.onUnary(func(_ context.Context, method string, _ proto.Message) (proto.Message, error) {
			switch method {
			case askLeaderMethod:
				return &metasrvpb.AskLeaderResponse{Header: &metasrvpb.ResponseHeader{Member: "m1"}, Leader: &metasrvpb.Peer{Addr: leader.addr}}, nil
			case metasrvpb.Cluster_ListMembers_FullMethodName:
				return &metasrvpb.ListMembersResponse{Members: []*metasrvpb.Member{{Id: "m0", GrpcAddr: silent.addr}}}, nil
			}
			return &metasrvpb.RangeResponse{}, nil
		})
		began := time.Now()
		err := rangeAll(t.Context(), dial(t, nil, silent.addr, leader.addr))
		if took := time.Since(began); err != nil || took > overdueAfter+leaderPollInterval {
			t.Errorf("the read took %s: %v", took, err)
		}
	})
}

func TestSlowCallKeepsItsAttempt(t *testing.T) {
	for name, rolesOf := range map[string]func(m []*fakeMember) []role{
		"the leader has a slow disk": func(m []*fakeMember) []role {
			return []role{{id: "m0", leader: m[0], putTime: slowPutTime}}
		},
		"the link to the leader is congested": func(m []*fakeMember) []role {
			return []role{{id: "m0", leader: m[0], stall: slowPutTime}}
		},
		"the congested endpoint is a second address of the leader": func(m []*fakeMember) []role {
			return []role{{id: "m0", leader: m[1], stall: slowPutTime}, {id: "m0", leader: m[1]}, {id: "m2", leader: m[1]}}
		},
		"a follower names an earlier leader": func(m []*fakeMember) []role {
			return []role{{id: "m0", leader: m[0], stall: slowPutTime}, {id: "m1", leader: m[2]}}
		},
		"no member knows a leader": func([]*fakeMember) []role {
			return []role{{id: "m0", stall: slowPutTime}, {id: "m1"}, {id: "m2"}}
		},
		"the member has handed over, and responds": func(m []*fakeMember) []role {
			return []role{{id: "m0", leader: m[1], putTime: slowPutTime}, {id: "m1", leader: m[1]}, {id: "m2", leader: m[1]}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				f, m, c := startLedByFirst(t, 3)
				for i, r := range rolesOf(m) {
					f.play(m[i], r)
				}
				if took := timePut(t, c, "k"); took != slowPutTime {
					t.Errorf("the put took %s, want the %s of one attempt", took, slowPutTime)
				}
			})
		})
	}
}

func TestCallsShareTheirLeaderChecks(t *testing.T) {
	for name, slow := range map[string]role{"silent": {stall: slowPutTime}, "slow": {putTime: slowPutTime}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				f, m, c := startLedByFirst(t, 3)
				f.play(m[0], slow)
				began := time.Now()
				var calls sync.WaitGroup
				for i := range 100 {
					calls.Go(func() { timePut(t, c, fmt.Sprint(i)) })
					time.Sleep(10 * time.Millisecond)
				}
				calls.Wait()
				if n := m[0].count(askLeaderMethod); n > int(time.Since(began)/overdueAfter) {
					t.Errorf("%d probes in %s", n, time.Since(began))
				}
				if n := m[1].count(askLeaderMethod) + m[2].count(askLeaderMethod); n > int(time.Since(began)/leaderPollInterval) {
					t.Errorf("%d questions in %s", n, time.Since(began))
				}
			})
		})
	}
}

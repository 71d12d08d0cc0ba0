package server

import (
	"context"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// callResult is the result of a call.
type callResult struct {
	name string
	err  error
}

// Calls that wait end only once another member leads, and their responses name that member. Claims
// keep their places if their callers can continue at the new leader.
func TestStopHandsOverBeforeCallsEnd(t *testing.T) {
	m := startLeader(t)
	ctx := timeout(t)
	m.addDatanode(t, 1)
	session, err := m.cluster().OpenSession(ctx, &metasrvpb.OpenSessionRequest{})
	if err != nil {
		t.Fatal(err)
	}
	has, wants := m.openHolder(t, "has"), m.openHolder(t, "wants")
	if _, err := m.locks().Lock(ctx, &metasrvpb.LockRequest{Name: []byte("x"), Holder: has}); err != nil {
		t.Fatal(err)
	}
	if _, err := m.election().Campaign(ctx, &metasrvpb.CampaignRequest{Name: []byte("x"), Holder: has}); err != nil {
		t.Fatal(err)
	}

	successor := refusal{Code: codes.FailedPrecondition, Reason: "NOT_LEADER", Leader: otherAddr}
	elsewhere := refusal{Code: codes.Unavailable, Reason: "NOT_READY", Retry: true}
	ends := make(chan callResult, 10)
	want := map[string]refusal{}
	begin := func(name string, refused refusal, call func() error) {
		want[name] = refused
		go func() { ends <- callResult{name, call()} }()
	}
	lock := func(request *metasrvpb.LockRequest) func() error {
		request.Name = []byte("x")
		return func() error {
			_, err := m.locks().Lock(ctx, request)
			return err
		}
	}
	begin("lock", successor, lock(&metasrvpb.LockRequest{Holder: wants}))
	begin("resumable lock", successor, lock(&metasrvpb.LockRequest{ExpireSecs: 60, HolderName: "resumable", Header: &metasrvpb.RequestHeader{
		RequestId: &metasrvpb.RequestId{Session: session.GetSession(), Sequence: 1},
	}}))
	begin("lock that can't be resumed", successor, lock(&metasrvpb.LockRequest{ExpireSecs: 60, HolderName: "lost"}))
	begin("campaign", successor, func() error {
		_, err := m.election().Campaign(ctx, &metasrvpb.CampaignRequest{Name: []byte("x"), Holder: wants})
		return err
	})
	begin("read of a later revision", elsewhere, func() error {
		_, err := m.store().Range(ctx, &metasrvpb.RangeRequest{Key: []byte("k"), Header: &metasrvpb.RequestHeader{MinRevision: 1 << 40}})
		return err
	})
	begin("watch without a request", elsewhere, func() error {
		return m.silentStream(ctx, metasrvpb.Catalog_Watch_FullMethodName)
	})
	begin("heartbeat stream without a heartbeat", successor, func() error {
		return m.silentStream(ctx, metasrvpb.Heartbeat_Heartbeat_FullMethodName)
	})
	eventually(t, "all calls wait", func() bool {
		_, metrics := m.get(t, "/metrics")
		return len(m.claims(t, "x")) == 4 && m.node.revisionsAwaited.Load() == 1 &&
			strings.Contains(metrics, `metasrv_grpc_open_streams{method="/metasrv.v1.Catalog/Watch"} 1`) &&
			strings.Contains(metrics, `metasrv_grpc_open_streams{method="/metasrv.v1.Heartbeat/Heartbeat"} 2`)
	})

	resign := func() {
		if names := m.holderNames(t, "x"); len(names) != 3 || slices.Contains(names, "lost") {
			t.Errorf("when the leadership is handed over %q have claims", names)
		}
		m.node.follow(nil)
		refused := m.node.shortages.Load()
		begin("write while nobody leads", successor, func() error {
			_, err := m.store().Put(ctx, &metasrvpb.PutRequest{Key: []byte("k")})
			return err
		})
		eventually(t, "the write has arrived", func() bool { return m.node.shortages.Load() > refused })
		select {
		case a := <-ends:
			t.Errorf("%s ended before another member led: %v", a.name, a.err)
			ends <- a
		default:
		}
		m.node.follow(otherMember())
	}
	m.node.onResign.Store(&resign)
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	for range want {
		a := <-ends
		if got := refusalOf(a.err); got != want[a.name] {
			t.Errorf("%s ended with %+v (%v), want %+v", a.name, got, a.err, want[a.name])
		}
	}
}

func (m *testMemberServer) openHolder(t *testing.T, name string) uint64 {
	t.Helper()
	r, err := m.locks().OpenHolder(timeout(t), &metasrvpb.OpenHolderRequest{TtlMs: 60_000, Name: name})
	if err != nil {
		t.Fatal(err)
	}
	return r.GetHolder()
}

// holderNames returns the names of the holders that have claims on a lock.
func (m *testMemberServer) holderNames(t *testing.T, lock string) []string {
	t.Helper()
	var names []string
	for _, c := range m.claims(t, lock) {
		names = append(names, c.GetHolderName())
	}
	return names
}

// silentStream opens a stream, sends nothing, and returns the error with which the stream ends.
func (m *testMemberServer) silentStream(ctx context.Context, method string) error {
	s, err := m.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return err
	}
	return s.RecvMsg(&metasrvpb.HeartbeatResponse{})
}

// A member without a successor also ends its waiting calls. The callers then ask another member.
func TestStopWithoutSuccessorEndsCalls(t *testing.T) {
	m := startLeader(t)
	has, wants := m.openHolder(t, "has"), m.openHolder(t, "wants")
	if _, err := m.locks().Lock(timeout(t), &metasrvpb.LockRequest{Name: []byte("x"), Holder: has}); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() {
		_, err := m.locks().Lock(timeout(t), &metasrvpb.LockRequest{Name: []byte("x"), Holder: wants})
		ended <- err
	}()
	eventually(t, "the claim waits", func() bool { return len(m.claims(t, "x")) == 2 })
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	wantRefusal(t, <-ended, refusal{Code: codes.Unavailable, Reason: "NOT_READY", Retry: true})
}

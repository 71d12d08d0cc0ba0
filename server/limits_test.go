package server

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/auth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// wantOverloaded checks that an error names a limit, and that it asks for a later retry.
func wantOverloaded(t *testing.T, err error, flag string) {
	t.Helper()
	wantRefusal(t, err, refusal{Code: codes.ResourceExhausted, Reason: "OVERLOADED", Retry: true})
	if err != nil && !strings.Contains(err.Error(), flag) {
		t.Errorf("the error doesn't name %s: %v", flag, err)
	}
}

// On a connection that is one too many, only heartbeats and health checks are served. It gets a
// place when another connection ends.
func TestTooManyConnections(t *testing.T) {
	for flag, limits := range map[string]Limits{
		"--max-connections)": {Connections: 2}, "--max-connections-per-client)": {ConnectionsPerClient: 2},
	} {
		t.Run(flag, func(t *testing.T) {
			m := startLeader(t, func(c *Config) { c.Limits = limits })
			connect := func() *grpc.ClientConn {
				conn, err := grpc.NewClient(m.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = conn.Close() })
				return conn
			}
			call := func(conn *grpc.ClientConn) error {
				_, err := metasrvpb.NewClusterClient(conn).ListNodes(timeout(t), &metasrvpb.ListNodesRequest{})
				return err
			}
			first, second, third := m.conn, connect(), connect()
			for _, conn := range []*grpc.ClientConn{first, second} {
				if err := call(conn); err != nil {
					t.Fatal(err)
				}
			}
			wantOverloaded(t, call(third), flag)
			// One client's limit is no problem of the cluster.
			status, err := metasrvpb.NewClusterClient(third).Status(timeout(t), &metasrvpb.StatusRequest{})
			if err != nil || (len(status.GetProblems()) == 1) != (limits.Connections > 0) {
				t.Errorf("the status has the problems %v: %v", status.GetProblems(), err)
			}
			(&testMemberServer{conn: third}).addDatanode(t, 1)
			if err := second.Close(); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the third connection is served", func() bool { return call(third) == nil })
		})
	}
}

func TestTooManyRequests(t *testing.T) {
	m := startLeader(t, func(c *Config) { c.Limits = Limits{RequestsInflight: 1, Streams: 1, RequestRate: 5} })
	var err error
	eventually(t, "a request is refused", func() bool {
		_, err = m.cluster().Status(timeout(t), &metasrvpb.StatusRequest{})
		return err != nil
	})
	wantOverloaded(t, err, "--max-request-rate")
	eventually(t, "the caller may send again", func() bool {
		_, err := m.cluster().Status(timeout(t), &metasrvpb.StatusRequest{})
		return err == nil
	})

	watch := func() error {
		stream, err := m.store().Watch(timeout(t), &metasrvpb.WatchRequest{Key: []byte("k")})
		if err == nil {
			_, err = stream.Recv()
		}
		return err
	}
	eventually(t, "the first watch is open", func() bool { return watch() == nil })
	wantOverloaded(t, watch(), "--max-streams")
	m.addDatanode(t, 1) // heartbeats are not limited

	l := newLimiter(Limits{RequestsInflight: 1}, &callers{}, newRegistry())
	end, err := l.begin(t.Context(), metasrvpb.Store_Put_FullMethodName, false)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := l.begin(t.Context(), metasrvpb.Store_Put_FullMethodName, false); err == nil || !strings.Contains(err.Error(), "--max-requests-inflight") {
		t.Errorf("a second request: %v", err)
	}
	end()
	if _, err := l.begin(t.Context(), metasrvpb.Store_Put_FullMethodName, false); err != nil {
		t.Errorf("after the first request: %v", err)
	}
}

// The receiver registers unary RPCs as streams. They must not count as streams.
func TestUnaryRequestIsNoStream(t *testing.T) {
	m := startLeader(t, func(c *Config) { c.Limits = Limits{Streams: 1} })
	watch, err := m.store().Watch(timeout(t), &metasrvpb.WatchRequest{Key: []byte("k")})
	if err == nil {
		_, err = watch.Recv()
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.store().Put(timeout(t), &metasrvpb.PutRequest{Key: []byte("k")}); err != nil {
		t.Errorf("while the only stream is open: %v", err)
	}
	families, err := m.registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var streams []string
	for _, family := range families {
		if family.GetName() == "metasrv_grpc_open_streams" {
			for _, metric := range family.GetMetric() {
				streams = append(streams, metric.GetLabel()[0].GetValue())
			}
		}
	}
	if want := []string{metasrvpb.Store_Watch_FullMethodName}; !slices.Equal(streams, want) {
		t.Errorf("the streams were %q, want %q", streams, want)
	}
}

// A caller that has all the streams that one caller may have leaves the others theirs. Its own
// requests are served, too.
func TestCallerWithTooManyStreams(t *testing.T) {
	_, on := withAuth(t)
	m := startLeader(t, on, func(c *Config) { c.Limits = Limits{Streams: 10, StreamsPerCaller: 2} })
	watch := func(ctx context.Context) error {
		stream, err := m.store().Watch(ctx, &metasrvpb.WatchRequest{Key: []byte("k")})
		if err == nil {
			_, err = stream.Recv()
		}
		return err
	}
	for _, name := range []string{"greedy", "other"} {
		m.createToken(t, name, auth.Reader, 0)
	}
	greedy, end := context.WithCancel(with(t, "greedy"))
	for range 2 {
		if err := watch(greedy); err != nil {
			t.Fatal(err)
		}
	}
	err := watch(with(t, "greedy"))
	wantOverloaded(t, err, "greedy has 2 streams at this member already, which is the limit (--max-streams-per-caller)")
	if err := watch(with(t, "other")); err != nil {
		t.Errorf("a stream of another caller: %v", err)
	}
	if _, err := m.cluster().Status(with(t, "greedy"), &metasrvpb.StatusRequest{}); err != nil {
		t.Errorf("a request: %v", err)
	}
	end()
	eventually(t, "the caller has ended its streams, and may open others", func() bool { return watch(with(t, "greedy")) == nil })
	m.limiter.shares.mu.Lock()
	defer m.limiter.shares.mu.Unlock()
	if n := len(m.limiter.shares.open); n != 2 {
		t.Errorf("%d callers are counted", n)
	}
}

// By default, one caller can't take all streams, and may have more if the limit for all is raised.
func TestStreamsPerCaller(t *testing.T) {
	usual := DefaultLimits()
	for _, tt := range []struct {
		limits Limits
		want   int
	}{
		{usual, 50_000},
		{Limits{Streams: 240_000}, 200_000},
		{Limits{Streams: 1}, 1},
		{Limits{}, 0},
		{Limits{Streams: 10, StreamsPerCaller: 2}, 2},
		{Limits{StreamsPerCaller: 2}, 2},
	} {
		if got := tt.limits.streamsPerCaller(); got != tt.want {
			t.Errorf("%d of %d streams, want %d", got, tt.limits.Streams, tt.want)
		}
	}
}

// A caller may send the requests of one second at once. Others are not affected.
func TestRates(t *testing.T) {
	var r rates
	now := time.Unix(1000, 0)
	allowed := func(name string) (n int) {
		for range 10 {
			if r.allow(name, 4, now) {
				n++
			}
		}
		return n
	}
	for _, step := range []struct {
		name  string
		later time.Duration
		want  int
	}{{"a", 0, 4}, {"b", 0, 4}, {"a", 500 * time.Millisecond, 2}, {"a", 3 * ratesKept, 4}, {"b", 0, 4}} {
		now = now.Add(step.later)
		if got := allowed(step.name); got != step.want {
			t.Errorf("%s after %s: %d requests, want %d", step.name, step.later, got, step.want)
		}
	}
	if len(r.recent) > 2 {
		t.Errorf("%d callers are kept", len(r.recent))
	}
}

// However many connections there are, a node that sends heartbeats keeps its own.
func TestHeartbeatsKeepTheirConnection(t *testing.T) {
	c := &callers{limits: Limits{Connections: 1}}
	enter := func() *callerConn {
		near, far := net.Pipe()
		t.Cleanup(func() { _ = far.Close() })
		conn := &callerConn{Conn: near, callers: c}
		conn.ended, conn.end = context.WithCancel(t.Context())
		if surplus := c.enter(conn); surplus != nil {
			_ = surplus.Close()
		}
		return conn
	}
	enter()
	node := enter()
	node.beats = true
	var latest *callerConn
	for range 3 * maxUnplaced {
		latest = enter()
	}
	if node.closed || latest.closed {
		t.Errorf("closed: the connection with heartbeats %t, the latest one %t", node.closed, latest.closed)
	}
	if n := c.count(); n != maxUnplaced+1 {
		t.Errorf("%d connections are open", n)
	}
}

// A caller that may not send heartbeats can't keep a connection beyond the limit by trying it.
func TestRefusedHeartbeatsKeepNoConnection(t *testing.T) {
	_, on := withAuth(t)
	m := startLeader(t, on)
	m.createToken(t, "reader", auth.Reader, 0)
	m.createToken(t, "datanode", auth.Datanode, 0)
	for _, test := range []struct {
		token string
		want  bool
	}{{"unknown", false}, {"reader", false}, {"datanode", true}} {
		callEmpty(with(t, test.token), m.conn, metasrvpb.Heartbeat_Heartbeat_FullMethodName)
		c, kept := m.limiter.callers, false
		c.mu.Lock()
		for _, conn := range c.open.Range {
			kept = kept || conn.(*callerConn).beats
		}
		c.mu.Unlock()
		if kept != test.want {
			t.Errorf("%s: the connection is kept: %t", test.token, kept)
		}
	}
}

// A full follower sends clients to other members. They would ask a metasrv leader again.
func TestFullFollowerIsLeft(t *testing.T) {
	m := startFollower(t, func(c *Config) { c.Limits = Limits{Streams: 1} })
	watch := func() error {
		stream, err := m.store().Watch(timeout(t), &metasrvpb.WatchRequest{Key: []byte("k")})
		if err == nil {
			_, err = stream.Recv()
		}
		return err
	}
	eventually(t, "the first watch is open", func() bool { return watch() == nil })
	eventually(t, "a second watch is refused", func() bool { return refusalOf(watch()).Reason == "NOT_READY" })
}

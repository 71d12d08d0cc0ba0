package server

import (
	"context"
	"slices"
	"strings"
	"testing"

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

// On a connection over the limit, only heartbeats and health checks are served. It gets a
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
		if kept := m.conns.HeartbeatConnCount() > 0; kept != test.want {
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

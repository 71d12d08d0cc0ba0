package startup

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// slowLeader takes long for each check, and adds that time to busy.
type slowLeader struct {
	metasrvpb.UnimplementedHeartbeatServer
	takes time.Duration
	busy  atomic.Int64
}

func (*slowLeader) AskLeader(context.Context, *metasrvpb.AskLeaderRequest) (*metasrvpb.AskLeaderResponse, error) {
	return &metasrvpb.AskLeaderResponse{Leader: &metasrvpb.Peer{Addr: "127.0.0.1:1"}}, nil
}

func (l *slowLeader) CheckCatchUp(ctx context.Context, _ *metasrvpb.CheckCatchUpRequest) (*metasrvpb.CheckCatchUpResponse, error) {
	began := time.Now()
	sleep.For(ctx, l.takes)
	l.busy.Add(int64(time.Since(began)))
	return &metasrvpb.CheckCatchUpResponse{Reason: "behind"}, ctx.Err()
}

func (l *slowLeader) connect(t *testing.T) *client.Client {
	t.Helper()
	listener, server := bufconn.Listen(1<<16), grpc.NewServer()
	metasrvpb.RegisterHeartbeatServer(server, l)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	c, err := client.New(client.Config{Endpoints: []string{"127.0.0.1:1"}, DialOptions: []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }),
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestSlowCheckIsNoOutage(t *testing.T) {
	const total = 5 * time.Minute
	for takes, maxBusy := range map[time.Duration]time.Duration{time.Second: total / 10, 8 * time.Second: total * 2 / 3} {
		synctest.Test(t, func(t *testing.T) {
			leader, probe := &slowLeader{takes: takes}, &Probe{}
			go probe.AwaitCatchUp(t.Context(), leader.connect(t), func() *metasrvpb.CheckCatchUpRequest {
				return &metasrvpb.CheckCatchUpRequest{NodeId: 1, Incarnation: new(uint64(1))}
			})
			for began := time.Now(); time.Since(began) < total; time.Sleep(time.Second) {
				if ready, reason := probe.Ready(); ready {
					t.Fatalf("checks of %s: ready, because %s", takes, reason)
				}
			}
			if _, reason := probe.Ready(); reason != "behind" || time.Duration(leader.busy.Load()) > maxBusy {
				t.Errorf("checks of %s kept metasrv busy for %s: %s", takes, time.Duration(leader.busy.Load()), reason)
			}
		})
	}
}

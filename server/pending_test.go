package server

import (
	"context"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A client opens calls that cost it nothing, and keeps them open. The member must refuse the
// surplus, go on serving other connections, and serve this one again when the calls have ended.
func TestPendingCallsAreBounded(t *testing.T) {
	const limit = 3
	for name, open := range map[string]func(context.Context, *grpc.ClientConn) (grpc.ClientStream, error){
		"health watches": func(ctx context.Context, conn *grpc.ClientConn) (grpc.ClientStream, error) {
			return healthpb.NewHealthClient(conn).Watch(ctx, &healthpb.HealthCheckRequest{})
		},
		"heartbeat streams without a message": func(ctx context.Context, conn *grpc.ClientConn) (grpc.ClientStream, error) {
			return metasrvpb.NewHeartbeatClient(conn).Heartbeat(ctx)
		},
		"requests without a body": func(ctx context.Context, conn *grpc.ClientConn) (grpc.ClientStream, error) {
			return conn.NewStream(ctx, &grpc.StreamDesc{}, metasrvpb.Store_Put_FullMethodName)
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := startLeader(t, func(c *Config) { c.Limits = Limits{Streams: limit} })
			m.pipeline.Limiter.MinPendingLimit.Store(0)
			conn, err := grpc.NewClient(m.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = conn.Close() }()
			ctx, end := context.WithCancel(t.Context())
			defer end()
			status := func() error {
				_, err := metasrvpb.NewClusterClient(conn).Status(timeout(t), &metasrvpb.StatusRequest{})
				return err
			}
			eventually(t, "the connection is refused further calls", func() bool {
				if _, err := open(ctx, conn); err != nil {
					t.Fatal(err)
				}
				return status() != nil
			})
			wantOverloaded(t, status(), "--max-streams")
			m.addDatanode(t, 1)
			end()
			eventually(t, "the connection is served again", func() bool { return status() == nil })
		})
	}
}

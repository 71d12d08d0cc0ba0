package client

import (
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/metasrv/metasrv"
)

func TestDatanodeServesOnlyItsOwnRequests(t *testing.T) {
	node := func(cluster uint64, id metasrv.NodeID) *Addressee {
		return &Addressee{Cluster: func() uint64 { return cluster }, Node: id}
	}
	for name, test := range map[string]struct {
		datanode, meant *Addressee
		served          bool
	}{
		"the addressee":                       {node(11, 1), node(11, 1), true},
		"a released frontend names none":      {node(11, 1), nil, true},
		"another node":                        {node(11, 2), node(11, 1), false},
		"the same node id in another cluster": {node(12, 1), node(11, 1), false},
		"the datanode has not registered":     {node(0, 1), node(11, 1), false},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				server, l := grpc.NewServer(test.datanode.ServerOptions()...), listen(t, "127.0.0.1:0")
				healthpb.RegisterHealthServer(server, health.NewServer())
				go func() { _ = server.Serve(l) }()
				defer server.Stop()
				options := []grpc.DialOption{grpc.WithContextDialer(networkOf(t).Dial), grpc.WithTransportCredentials(insecure.NewCredentials())}
				if test.meant != nil {
					options = append(options, test.meant.DialOption())
				}
				conn, err := grpc.NewClient(l.Addr().String(), options...)
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				_, unary := healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{})
				stream, streamed := healthpb.NewHealthClient(conn).Watch(t.Context(), &healthpb.HealthCheckRequest{})
				if streamed == nil {
					_, streamed = stream.Recv()
				}
				for _, err := range []error{unary, streamed} {
					if (err == nil) != test.served || IsWrongNode(err) == test.served {
						t.Errorf("the error is %v", err)
					}
				}
			})
		})
	}
}

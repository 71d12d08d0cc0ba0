package client

import (
	"testing"
	"time"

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
	wrong := metasrv.ErrWrongNode.Reason
	for name, test := range map[string]struct {
		datanode, meant *Addressee
		refusal         string
	}{
		"the addressee":                       {node(11, 1), node(11, 1), ""},
		"a released frontend names none":      {node(11, 1), nil, ""},
		"another node":                        {node(11, 2), node(11, 1), wrong},
		"the same node id in another cluster": {node(12, 1), node(11, 1), wrong},
		"the datanode has not registered":     {node(0, 1), node(11, 1), metasrv.ErrNotReady.Reason},
		"another node has not registered":     {node(0, 2), node(11, 1), wrong},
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
					if (err == nil) != (test.refusal == "") || Reason(err) != test.refusal {
						t.Errorf("the error is %v", err)
					}
				}
			})
		})
	}
}

// A heartbeat has the latest refusal for each datanode, unless the refusal is old.
func TestReportsOfWrongNodesAreFewAndFresh(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c, refusal := &Client{}, metasrv.ErrWrongNode.With("node 7 has this address")
		c.ReportWrongNode(1, "a:1", refusal)
		time.Sleep(3 * time.Second)
		c.ReportWrongNode(2, "b:1", refusal)
		c.ReportWrongNode(2, "b:2", refusal)
		c.ReportWrongNode(3, "c:1", metasrv.ErrNotReady)
		c.ReportWrongNode(4, "d:1", nil)
		if got := c.wrongAddresses.drain(2 * time.Second); len(got) != 1 || got[0].GetPeer().GetAddr() != "b:2" || got[0].GetError() != refusal.Message {
			t.Errorf("the reports are %v", got)
		}
		for node := range metasrv.NodeID(100) {
			c.ReportWrongNode(node, "a:1", refusal)
		}
		if got := c.wrongAddresses.drain(time.Second); len(got) != maxWrongAddresses {
			t.Errorf("there are %d reports", len(got))
		}
	})
}

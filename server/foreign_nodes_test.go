package server

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// beatForCluster99 sends a heartbeat of node 4, and expects its refusal.
func beatForCluster99(t *testing.T, conn *grpc.ClientConn, role metasrvpb.NodeRole) {
	t.Helper()
	stream, err := metasrvpb.NewHeartbeatClient(conn).Heartbeat(timeout(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.Send(&metasrvpb.HeartbeatRequest{
		Header: &metasrvpb.RequestHeader{ClusterId: 99}, Peer: &metasrvpb.Peer{Id: 4, Addr: "d4:4001"}, Node: &metasrvpb.NodeInfo{Role: role},
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); refusalOf(err).Reason != "CLUSTER_MISMATCH" {
		t.Fatalf("got %v, want CLUSTER_MISMATCH", err)
	}
}

func TestForeignDatanodesDegrade(t *testing.T) {
	simulateLeader(t, func(t *testing.T, m *testMemberServer) {
		wantAfter := func(wait time.Duration, state health.State, says ...string) {
			t.Helper()
			time.Sleep(wait)
			got, err := m.monitor.Health(t.Context())
			if err != nil || got.State != string(state) || !contains(strings.Join(got.Problems, "\n"), says...) {
				t.Fatalf("got %v, %v, want %s and %q", got, err, state, says)
			}
		}
		beatForCluster99(t, m.conn, metasrvpb.NodeRole_NODE_ROLE_FRONTEND)
		wantAfter(time.Minute, health.Healthy)
		beatForCluster99(t, m.conn, metasrvpb.NodeRole_NODE_ROLE_DATANODE)
		wantAfter(6*time.Minute, health.Degraded, "1 datanode of cluster 99 (id 4 at d4:4001)", "Keep their data", "metasrv restore", "metasrv rebuild 99")
		wantAfter(2*time.Minute, health.Healthy)

		m.createTable(t, "t", m.addDatanode(t, 1))
		beatForCluster99(t, m.conn, metasrvpb.NodeRole_NODE_ROLE_UNSPECIFIED)
		wantAfter(2*time.Second, health.Degraded, "has tables of its own, so correct their metasrv endpoints")
	})
}

// A datanode may exit after its first refusal.
func TestForeignDatanodeAtAFollower(t *testing.T) {
	t.Parallel()
	members := startThree(t)
	var follower *Server
	eventually(t, "a follower knows its cluster", func() bool {
		follower = followerOf(members)
		return follower.member.Status().ClusterID != 0
	})
	conn, err := grpc.NewClient(follower.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	beatForCluster99(t, conn, metasrvpb.NodeRole_NODE_ROLE_DATANODE)
	eventually(t, "the metasrv leader reports the datanode", func() bool {
		for _, m := range members {
			if got, _ := m.monitor.Health(t.Context()); contains(strings.Join(got.GetProblems(), "\n"), "1 datanode of cluster 99") {
				return true
			}
		}
		return false
	})
}

package server

import (
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// A node learns of a change of the members without waiting for its next heartbeat.
func TestChangedMembersArePushed(t *testing.T) {
	simulateLeader(t, func(t *testing.T, m *testMemberServer) {
		d := m.addDatanode(t, 1)
		before := d.beat(t).GetHeader().GetMembersDigest()
		began := time.Now()
		m.node.otherMoved.Store(true)
		m.member.AnnounceMembers()
		pushed, err := d.stream.Recv()
		if err != nil || before == 0 || pushed.GetHeader().GetMembersDigest() == before || time.Since(began) > 0 || pushed.GetLeaseMs() != 0 {
			t.Errorf("after %s, the digest %d is followed by %v, %v", time.Since(began), before, pushed, err)
		}
	})
}

// However many clients connect, the member keeps files for its log and for probes. It says why it
// refuses them.
func TestOpenFilesAreRespected(t *testing.T) {
	budget := admit.FDBudget{Limit: 32}
	m := startPrepared(t, func(s *Server) { s.conns.Files = budget })
	m.lead(t)
	var conns []*grpc.ClientConn
	for range 2 * budget.Limit {
		conn, err := grpc.NewClient(m.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_, err = metasrvpb.NewClusterClient(conn).ListNodes(timeout(t), &metasrvpb.ListNodesRequest{})
		if conns = append(conns, conn); len(conns) > budget.MaxAdmittedConns() {
			wantOverloaded(t, err, "may open 32 files")
		} else if err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "the reserve is free", func() bool { return m.conns.Count() <= budget.Limit/2 })
	status, err := m.cluster().Status(timeout(t), &metasrvpb.StatusRequest{})
	if p := status.GetProblems(); len(p) != 1 || !contains(p[0].GetText(), "32 open files", "LimitNOFILE") {
		t.Errorf("the problems are %v: %v", p, err)
	}
}

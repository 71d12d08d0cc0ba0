package server

import (
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/server/internal/admit"
)

func membersAt(addrs ...string) (members []raftfsm.Member) {
	for i, addr := range addrs {
		members = append(members, raftfsm.Member{Record: &storagepb.MemberRecord{Id: string(rune('a' + i)), GrpcAddr: addr}})
	}
	return members
}

func TestMembersOnLoopback(t *testing.T) {
	for name, test := range map[string]struct{ addrs, want []string }{
		"grpc-addr was forgotten": {[]string{"127.0.0.1:3002", "127.0.0.1:3002", "127.0.0.1:3002"}, []string{"a", "b", "c"}},
		"on two members":          {[]string{"localhost:3002", "10.0.0.2:3002", "localhost:3002"}, []string{"a", "c"}},
		"all on one machine":      {[]string{"127.0.0.1:3002", "127.0.0.1:3012", "127.0.0.1:3022"}, nil},
		"a load balancer":         {[]string{"10.0.0.9:3002", "10.0.0.9:3002", "10.0.0.9:3002"}, nil},
		"not published yet":       {[]string{"127.0.0.1:3002", "", ""}, nil},
	} {
		if got, _ := onLoopback(membersAt(test.addrs...)); !slices.Equal(got, test.want) {
			t.Errorf("%s: the members are %v, want %v", name, got, test.want)
		}
	}
}

// After a restore, an old id may be used again. The advice must not be to remove that member.
func TestMemberThatIsBackIsNotLost(t *testing.T) {
	if got := stillLost(&storagepb.MemberPlan{Lost: []string{"c", "b"}}, membersAt("a:1", "b:1")); !slices.Equal(got, []string{"c"}) {
		t.Errorf("lost are %v", got)
	}
}

// A node learns of a change of the members without waiting for its next heartbeat.
func TestChangedMembersArePushed(t *testing.T) {
	simulateLeader(t, func(t *testing.T, m *testMemberServer) {
		d := m.addDatanode(t, 1)
		before := d.beat(t).GetHeader().GetMembersDigest()
		began := time.Now()
		m.node.otherMoved.Store(true)
		m.services.member.AnnounceMembers()
		pushed, err := d.stream.Recv()
		if err != nil || before == 0 || pushed.GetHeader().GetMembersDigest() == before || time.Since(began) > 0 || pushed.GetLeaseMs() != 0 {
			t.Errorf("after %s, the digest %d is followed by %v, %v", time.Since(began), before, pushed, err)
		}
	})
}

// However many clients connect, the member keeps files for its log and for probes. It says why it
// refuses them.
func TestOpenFilesAreRespected(t *testing.T) {
	budget := admit.FileBudget{Limit: 32}
	m := startPrepared(t, func(s *services) { s.conns.Files = budget })
	m.lead(t)
	var conns []*grpc.ClientConn
	for range 2 * budget.Limit {
		conn, err := grpc.NewClient(m.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_, err = metasrvpb.NewClusterClient(conn).ListNodes(timeout(t), &metasrvpb.ListNodesRequest{})
		if conns = append(conns, conn); len(conns) > budget.MaxAdmitted() {
			wantOverloaded(t, err, "may open 32 files")
		} else if err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "the reserve is free", func() bool { return m.services.conns.Count() <= budget.Limit/2 })
	status, err := m.cluster().Status(timeout(t), &metasrvpb.StatusRequest{})
	if p := status.GetProblems(); len(p) != 1 || !contains(p[0].GetText(), "32 open files", "LimitNOFILE") {
		t.Errorf("the problems are %v: %v", p, err)
	}
}

// Idle connections to the HTTP port must not keep a probe out.
func TestOldestHTTPConnectionIsClosed(t *testing.T) {
	open := &httpConns{most: 2}
	var far []net.Conn
	for range 3 {
		near, other := net.Pipe()
		defer near.Close()
		far = append(far, other)
		open.note(near, http.StateNew)
	}
	if _, err := far[0].Read(make([]byte, 1)); !errors.Is(err, io.EOF) || open.count() != 2 {
		t.Errorf("%d connections are open, and the first one has the error %v", open.count(), err)
	}
}

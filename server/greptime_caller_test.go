package server

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/metasrv/metasrv/auth"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/greptime"
)

// A follower forwards the requests of GreptimeDB clients. The metasrv leader must see the caller,
// and not the member.
func TestForwardedRequestKeepsItsCaller(t *testing.T) {
	_, on := withAuth(t)
	leader, follower := startLeader(t, on), startLeader(t, on)
	for _, m := range []*testMemberServer{leader, follower} { // each has a state of its own here
		m.createToken(t, "ann", auth.Operator, 0)
		m.createToken(t, "bob", auth.Datanode, 0)
	}
	follower.node.follow(&storagepb.MemberRecord{Id: "m2", GrpcAddr: leader.GRPCAddr()})
	put := func(token string) *metasrvpb.Error {
		t.Helper()
		resp := &metasrvpb.PutResponse{}
		if err := follower.conn.Invoke(with(t, token), greptime.MethodPrefix+"Store/Put", &metasrvpb.PutRequest{Key: []byte("k")}, resp); err != nil {
			t.Fatal(err)
		}
		return resp.GetHeader().GetError()
	}
	if e := put("ann"); e != nil {
		t.Errorf("an operator's write: %v", e)
	}
	// The follower still accepts a token that the metasrv leader has revoked.
	if _, err := metasrvpb.NewAuthClient(leader.conn).RevokeToken(with(t, testBootstrap), &metasrvpb.RevokeTokenRequest{Name: "bob"}); err != nil {
		t.Fatal(err)
	}
	if e := put("bob"); e.GetCode() != int32(codes.Unauthenticated) || !strings.Contains(e.GetErrMsg(), "revoked") {
		t.Errorf("a write with a revoked token: %v", e)
	}
	var recorded *metasrvpb.AuditedCall
	eventually(t, "the write is audited", func() bool {
		resp, err := metasrvpb.NewAuditClient(leader.conn).ListCalls(with(t, testBootstrap), &metasrvpb.ListCallsRequest{Method: "Store/Put", Who: "ann"})
		if err != nil {
			t.Fatal(err)
		}
		if len(resp.Calls) == 1 {
			recorded = resp.Calls[0]
		}
		return recorded != nil
	})
	if recorded.Role != auth.Operator || recorded.Address != "127.0.0.1 for 127.0.0.1" || recorded.Outcome != "OK" {
		t.Errorf("recorded %v", recorded)
	}
}

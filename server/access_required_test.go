package server

import (
	"net/http"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/metasrv/metasrv/auth"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// The member learns during a read that authentication is required. From then on it refuses every
// method and path, except health checks.
func TestMemberWithoutRequiredAuthServesNobody(t *testing.T) {
	m := startFollower(t)
	m.node.onBarrier.Store(new(func() {
		if _, err := m.node.Node.Propose(t.Context(), state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_REQUIRE_AUTH, Payload: &storagepb.RequireAuth{Required: true}}); err != nil {
			t.Error(err)
		}
	}))
	if _, err := m.store().Range(timeout(t), &metasrvpb.RangeRequest{Key: []byte("k")}); refusalOf(err).Reason != "NOT_READY" {
		t.Errorf("the read: %v", err)
	}
	eventually(t, "the member has noticed it", func() bool { return askStatus(timeout(t), m.conn) != nil })
	for service, info := range m.grpc.ActiveServer().GetServiceInfo() {
		for _, method := range info.Methods {
			full := "/" + service + "/" + method.Name
			if s := callEmpty(timeout(t), m.conn, full); contains(s.Message(), "runs without --auth") == auth.IsPublicMethod(full) {
				t.Errorf("%s: %v", full, s)
			}
		}
	}
	for path, refused := range map[string]bool{"/livez": false, "/readyz": true, "/metrics": true, "/v1/health": true} {
		if code, body := m.get(t, path); (code == http.StatusServiceUnavailable && contains(body, "runs without --auth")) != refused {
			t.Errorf("%s: %d %s", path, code, body)
		}
	}
}

// Otherwise anybody could shut a cluster that has no --auth.
func TestRequireAuthNeedsAuth(t *testing.T) {
	_, err := metasrvpb.NewAuthClient(startLeader(t).conn).RequireAuth(timeout(t), &metasrvpb.RequireAuthRequest{Required: new(true)})
	wantRefusal(t, err, refusal{Code: codes.FailedPrecondition, Reason: "AUTH_DISABLED"})
}

package server

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/metasrv/metasrv/auth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/greptime"
)

const testBootstrap = "a-bootstrap-token-for-tests-only"

// withAuth makes a member check its callers. It returns the path of the bootstrap file.
func withAuth(t *testing.T) (file string, change func(*Config)) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "bootstrap")
	if err := os.WriteFile(file, []byte(testBootstrap+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return file, func(c *Config) { c.Auth, c.BootstrapTokenFile = true, file }
}

// with returns a context that sends a token.
func with(t testing.TB, token string) context.Context {
	return metadata.AppendToOutgoingContext(timeout(t), access.AuthorizationKey, "Bearer "+token)
}

// createToken makes the bootstrap admin create a token, whose secret is its name.
func (m *testMemberServer) createToken(t testing.TB, name string, role metasrvpb.Role, node uint64) {
	t.Helper()
	_, err := metasrvpb.NewAuthClient(m.conn).CreateToken(with(t, testBootstrap),
		&metasrvpb.CreateTokenRequest{Hash: auth.Hash(name), Name: name, Role: role, NodeId: node})
	if err != nil {
		t.Fatal(err)
	}
}

// A method without a row in the table would be refused to everybody.
func TestEveryRegisteredMethodHasRoles(t *testing.T) {
	m := startMember(t)
	count := 0
	for service, info := range m.grpc.ActiveServer().GetServiceInfo() {
		for _, method := range info.Methods {
			count++
			native, _ := greptime.NativeMethod("/" + service + "/" + method.Name)
			if auth.AllowedRoles(native) == 0 {
				t.Errorf("/%s/%s has no roles in package rpcspec", service, method.Name)
			}
			if auth.IsPublicMethod(native) && !strings.HasPrefix(native, "/grpc.health.v1.") {
				t.Errorf("/%s/%s is open to everybody", service, method.Name)
			}
		}
	}
	if count < 80 {
		t.Errorf("found only %d methods", count)
	}
}

// The first admin uses the bootstrap token to create another one. Then the file is removed.
func TestFirstAdmin(t *testing.T) {
	file, on := withAuth(t)
	m := startLeader(t, on)
	tokens := metasrvpb.NewAuthClient(m.conn)
	m.createToken(t, "ann", auth.Admin, 0)
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	_, err := tokens.ListTokens(with(t, testBootstrap), &metasrvpb.ListTokensRequest{})
	wantRefusal(t, err, refusal{Code: codes.Unauthenticated, Reason: "UNAUTHENTICATED"})
	list, err := tokens.ListTokens(with(t, "ann"), &metasrvpb.ListTokensRequest{})
	if err != nil || len(list.Tokens) != 1 || list.Tokens[0].Name != "ann" || list.Tokens[0].Role != auth.Admin || list.Tokens[0].CreatedMs == 0 {
		t.Errorf("%v, %v", list, err)
	}
}

func TestRolesOverGRPC(t *testing.T) {
	_, on := withAuth(t)
	m := startLeader(t, on)
	m.createToken(t, "reader", auth.Reader, 0)

	_, err := m.cluster().Status(timeout(t), &metasrvpb.StatusRequest{})
	wantRefusal(t, err, refusal{Code: codes.Unauthenticated, Reason: "UNAUTHENTICATED"})
	for _, header := range []string{"reader", "Basic reader", "Bearer", "Bearer ", "Bearer other"} {
		_, err = m.cluster().Status(metadata.AppendToOutgoingContext(timeout(t), access.AuthorizationKey, header), &metasrvpb.StatusRequest{})
		wantRefusal(t, err, refusal{Code: codes.Unauthenticated, Reason: "UNAUTHENTICATED"})
	}
	if _, err := m.cluster().Status(with(t, "reader"), &metasrvpb.StatusRequest{}); err != nil {
		t.Error(err)
	}
	_, err = m.cluster().GetBackupStatus(with(t, "reader"), &metasrvpb.GetBackupStatusRequest{}) // its errors may name accounts
	wantRefusal(t, err, refusal{Code: codes.PermissionDenied, Reason: "PERMISSION_DENIED"})
	_, err = m.store().Put(with(t, "reader"), &metasrvpb.PutRequest{Key: []byte("k")})
	wantRefusal(t, err, refusal{Code: codes.PermissionDenied, Reason: "PERMISSION_DENIED"})
	if !strings.Contains(err.Error(), "needs the role admin or operator or frontend or datanode") {
		t.Errorf("the error doesn't name the role: %v", err)
	}
	watch, err := m.store().Watch(timeout(t), &metasrvpb.WatchRequest{Key: []byte("k")})
	if err == nil {
		_, err = watch.Recv()
	}
	wantRefusal(t, err, refusal{Code: codes.Unauthenticated, Reason: "UNAUTHENTICATED"})
	if _, err := healthpb.NewHealthClient(m.conn).Check(timeout(t), &healthpb.HealthCheckRequest{}); err != nil {
		t.Errorf("health check: %v", err)
	}

	// Clients of the GreptimeDB protocol get the refusal in the header of the response.
	greptimeResp := &metasrvpb.PutResponse{}
	if err := m.conn.Invoke(timeout(t), greptime.MethodPrefix+"Store/Put", &metasrvpb.PutRequest{Key: []byte("k")}, greptimeResp); err != nil ||
		greptimeResp.GetHeader().GetError().GetCode() != int32(codes.Unauthenticated) {
		t.Errorf("GreptimeDB client: %v, %v", greptimeResp, err)
	}
}

// A revoked token ends the heartbeat stream of its node.
func TestHeartbeatNeedsItsNode(t *testing.T) {
	_, on := withAuth(t)
	m := startLeader(t, on)
	m.createToken(t, "d7", auth.Datanode, 7)
	open := func() grpc.BidiStreamingClient[metasrvpb.HeartbeatRequest, metasrvpb.HeartbeatResponse] {
		stream, err := metasrvpb.NewHeartbeatClient(m.conn).Heartbeat(with(t, "d7"))
		if err != nil {
			t.Fatal(err)
		}
		return stream
	}
	beat := func(id uint64) *metasrvpb.HeartbeatRequest {
		return &metasrvpb.HeartbeatRequest{
			Peer: &metasrvpb.Peer{Id: id, Addr: "127.0.0.1:1"}, Sequence: 1, FullReport: true,
			Node: &metasrvpb.NodeInfo{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, KeepsLeases: true},
		}
	}
	exchange := func(s grpc.BidiStreamingClient[metasrvpb.HeartbeatRequest, metasrvpb.HeartbeatResponse], id uint64) error {
		if err := s.Send(beat(id)); err != nil {
			t.Fatal(err)
		}
		_, err := s.Recv()
		return err
	}
	wantRefusal(t, exchange(open(), 8), refusal{Code: codes.PermissionDenied, Reason: "PERMISSION_DENIED"})
	stream := open()
	if err := exchange(stream, 7); err != nil {
		t.Fatal(err)
	}
	if _, err := metasrvpb.NewAuthClient(m.conn).RevokeToken(with(t, testBootstrap), &metasrvpb.RevokeTokenRequest{Name: "d7"}); err != nil {
		t.Fatal(err)
	}
	wantRefusal(t, exchange(stream, 7), refusal{Code: codes.Unauthenticated, Reason: "UNAUTHENTICATED"})
}

// A member that can't reach the metasrv leader may lack a new token. So it can't call it unknown.
func TestUnknownTokenWithoutLeader(t *testing.T) {
	_, on := withAuth(t)
	m := startMember(t, on)
	_, err := m.cluster().Status(with(t, "new"), &metasrvpb.StatusRequest{})
	wantRefusal(t, err, refusal{Code: codes.Unavailable, Reason: "NOT_READY", Retry: true})
	if _, err := m.cluster().Status(with(t, testBootstrap), &metasrvpb.StatusRequest{}); err != nil {
		t.Errorf("the bootstrap token needs no leader: %v", err)
	}
}

func TestHTTPNeedsAToken(t *testing.T) {
	_, on := withAuth(t)
	m := startLeader(t, on, func(c *Config) { c.PprofAddr = "127.0.0.1:0" })
	m.createToken(t, "reader", auth.Reader, 0)
	m.createToken(t, "operator", auth.Operator, 0)
	web, profiler := "http://"+m.HTTPAddr(), "http://"+m.listeners.pprof.Addr().String()
	for _, c := range []struct {
		url, token string
		want       int
	}{
		{web + "/livez", "", 200}, {web + "/readyz", "", 200},
		{web + "/metrics", "", 401}, {web + "/metrics", "wrong", 401}, {web + "/metrics", "reader", 200},
		{profiler + "/debug/pprof/cmdline", "", 401}, {profiler + "/debug/pprof/cmdline", "reader", 403},
		{profiler + "/debug/pprof/cmdline", "operator", 200},
	} {
		req, err := http.NewRequestWithContext(timeout(t), http.MethodGet, c.url, nil)
		if err != nil {
			t.Fatal(err)
		}
		if c.token != "" {
			req.Header.Set("Authorization", "Bearer "+c.token)
		}
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
		resp, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if _ = resp.Body.Close(); resp.StatusCode != c.want {
			t.Errorf("%s with %q: %d, want %d", c.url, c.token, resp.StatusCode, c.want)
		}
	}
}

// Editors on Windows write a byte order mark and a carriage return.
func TestBootstrapFileFromWindows(t *testing.T) {
	file, on := withAuth(t)
	if err := os.WriteFile(file, []byte("\ufeff"+testBootstrap+"\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	startLeader(t, on).createToken(t, "ann", auth.Admin, 0)
}

func TestBootstrapOptions(t *testing.T) {
	short := filepath.Join(t.TempDir(), "short")
	if err := os.WriteFile(short, []byte("admin"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		auth bool
		file string
		want string
	}{
		"without --auth": {false, "x", "has no effect without --auth"},
		"too short":      {true, short, "has 5 characters"},
		"a folder":       {true, t.TempDir(), "is a directory"},
	} {
		cfg := testConfig(t)
		cfg.Auth, cfg.BootstrapTokenFile = c.auth, c.file
		if _, err := Start(cfg); err == nil || !strings.Contains(err.Error(), "--bootstrap-token-file") || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

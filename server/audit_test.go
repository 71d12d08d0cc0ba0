package server

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/greptime"
)

// withAuditLog makes a member write an audit log. It returns the path of the file.
func withAuditLog(t *testing.T) (file string, change func(*Config)) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "audit.log")
	return file, func(c *Config) { c.AuditLog = file }
}

// audited returns the selected calls, the latest first, as "who method object outcome".
func (m *testMemberServer) audited(t *testing.T, req *metasrvpb.ListCallsRequest) []string {
	t.Helper()
	resp, err := metasrvpb.NewAuditClient(m.conn).ListCalls(with(t, testBootstrap), req)
	if err != nil {
		t.Fatal(err)
	}
	var calls []string
	for _, c := range resp.Calls {
		calls = append(calls, strings.Join([]string{c.Who, c.Method, c.Object, c.Outcome}, " "))
		if c.Address != "127.0.0.1" || c.Member != testMember || c.TimeMs == 0 || c.Count != 1 {
			t.Errorf("%v lacks something", c)
		}
	}
	return calls
}

// Each served call of an admin is in the state and in the file.
func TestAuditedCalls(t *testing.T) {
	_, on := withAuth(t)
	file, logged := withAuditLog(t)
	m := startLeader(t, on, logged, func(c *Config) { c.PprofAddr = "127.0.0.1:0" })
	m.createToken(t, "ann", auth.Operator, 0)
	m.createToken(t, "f", auth.Frontend, 0)
	if _, err := m.cluster().Configure(with(t, "ann"), &metasrvpb.ConfigureRequest{
		Header: &metasrvpb.RequestHeader{RequestId: m.requestID(t, 1)},
		Change: &metasrvpb.ConfigureRequest_BeginMaintenance{BeginMaintenance: &metasrvpb.MaintenanceMode{Reason: "new switches"}},
	}); err != nil {
		t.Fatal(err)
	}
	_, err := m.cluster().CancelProcedure(with(t, "ann"), &metasrvpb.CancelProcedureRequest{ProcedureId: 7})
	wantRefusal(t, err, refusal{Code: codes.NotFound, Reason: "PROCEDURE_NOT_FOUND"})
	_, err = m.cluster().UndrainNode(with(t, "f"), &metasrvpb.UndrainNodeRequest{NodeId: 7})
	wantRefusal(t, err, refusal{Code: codes.PermissionDenied, Reason: "PERMISSION_DENIED"})
	for who, key := range map[string]string{"ann": "by-ann", "f": "by-f"} {
		if _, err := m.store().Put(with(t, who), &metasrvpb.PutRequest{Key: []byte(key), Value: []byte("a value")}); err != nil {
			t.Fatal(err)
		}
	}
	for path, token := range map[string]string{"/debug/pprof/cmdline": "ann", "/debug/pprof/symbol": "f"} {
		get(t, "http://"+m.listeners.pprof.Addr().String()+path, token)
	}
	// Clients of the GreptimeDB protocol are audited by the native method names.
	greptimeResp := &metasrvpb.RouteResponse{}
	if err := m.conn.Invoke(with(t, "f"), greptime.MethodPrefix+"Router/Delete", &metasrvpb.DeleteRequest{TableName: tableName("t")}, greptimeResp); err != nil {
		t.Fatal(err)
	}
	want := []string{
		"ann Cluster/CancelProcedure procedure 7 PROCEDURE_NOT_FOUND",
		"ann Cluster/Configure maintenance mode on OK",
		"ann GET /debug/pprof/ profile cmdline OK",
		`ann Store/Put key "by-ann" OK`,
		"bootstrap Auth/CreateToken token ann with the role operator OK",
		"bootstrap Auth/CreateToken token f with the role frontend OK",
		"f Cluster/UndrainNode node 7 PERMISSION_DENIED",
		"f GET /debug/pprof/ profile symbol PERMISSION_DENIED",
		"f Router/Delete table greptime.public.t TABLE_NOT_FOUND",
	}
	eventually(t, "all calls are stored", func() bool { return len(m.audited(t, &metasrvpb.ListCallsRequest{})) == len(want) })
	if got := slices.Sorted(slices.Values(m.audited(t, &metasrvpb.ListCallsRequest{}))); strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("the state has\n%s", strings.Join(got, "\n"))
	}
	if got := m.audited(t, &metasrvpb.ListCallsRequest{Who: "ann", Method: "configure"}); len(got) != 1 {
		t.Errorf("one call is selected, but the response has %q", got)
	}
	var got []string
	var text []byte
	eventually(t, "all calls are in the file", func() bool {
		text, err = os.ReadFile(file)
		return err != nil || strings.Count(string(text), "\n") == len(want)
	})
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		var c map[string]string
		if err := json.Unmarshal([]byte(line), &c); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		got = append(got, strings.Join([]string{c["who"], c["method"], c["object"], c["outcome"]}, " "))
		if c["object"] == "maintenance mode on" && (c["reason"] != "new switches" || c["request_id"] == "" || c["proof"] != "token" || c["role"] != "operator") {
			t.Errorf("a line lacks something: %s", line)
		}
	}
	if strings.Join(slices.Sorted(slices.Values(got)), "\n") != strings.Join(want, "\n") {
		t.Errorf("the file has\n%s", strings.Join(got, "\n"))
	}
}

func TestAuditPages(t *testing.T) {
	_, on := withAuth(t)
	m := startLeader(t, on)
	for i := range 5 {
		m.createToken(t, fmt.Sprint("t", i), auth.Reader, 0)
	}
	eventually(t, "all calls are stored", func() bool { return len(m.audited(t, &metasrvpb.ListCallsRequest{})) == 5 })
	var got []string
	req := &metasrvpb.ListCallsRequest{Limit: 2}
	for {
		resp, err := metasrvpb.NewAuditClient(m.conn).ListCalls(with(t, testBootstrap), req)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range resp.Calls {
			got = append(got, strings.Fields(c.Object)[1])
		}
		if req.PageToken = resp.NextPageToken; req.PageToken == "" {
			break
		}
	}
	if strings.Join(got, " ") != "t4 t3 t2 t1 t0" {
		t.Errorf("the pages have %q", got)
	}
	_, err := metasrvpb.NewAuditClient(m.conn).ListCalls(with(t, testBootstrap), &metasrvpb.ListCallsRequest{PageToken: "7"})
	wantRefusal(t, err, refusal{Code: codes.InvalidArgument, Reason: "INVALID_ARGUMENT", Field: "page_token"})
}

// A call succeeds even if its record can't be stored. The record is stored later.
func TestCallsDontFailBecauseOfTheirRecords(t *testing.T) {
	_, on := withAuth(t)
	m := startLeader(t, on)
	refuse := func(p state.Proposal) error {
		if p.Kind == storagepb.CommandKind_COMMAND_KIND_RECORD_CALLS {
			return metasrv.ErrOverloaded
		}
		return nil
	}
	m.node.refuses.Store(&refuse)
	m.createToken(t, "ann", auth.Reader, 0)
	if got := m.audited(t, &metasrvpb.ListCallsRequest{}); len(got) != 0 {
		t.Errorf("the state has %q", got)
	}
	m.node.refuses.Store(nil)
	eventually(t, "the record is stored", func() bool { return len(m.audited(t, &metasrvpb.ListCallsRequest{})) == 1 })
}

func TestAuditOptions(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Config)
		want   string
	}{
		"no folder":     {func(c *Config) { c.AuditLog = filepath.Join(t.TempDir(), "none", "audit.log") }, "--audit-log (or METASRV_AUDIT_LOG)"},
		"half a MiB":    {func(c *Config) { c.AuditLog, c.AuditLogMaxSize = "x", 1<<19 }, "--audit-log-max-size"},
		"less than all": {func(c *Config) { c.AuditLogMaxFiles = -1 }, "--audit-log-max-files"},
	} {
		cfg := testConfig(t)
		c.change(&cfg)
		if _, err := Start(cfg); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

// A member that can't open its ports doesn't begin an audit log.
func TestPortsComeBeforeTheAuditLog(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	file, change := withAuditLog(t)
	cfg := testConfig(t)
	change(&cfg)
	cfg.GRPCAddr = taken.Addr().String()
	if _, err := Start(cfg); err == nil || !strings.Contains(err.Error(), "grpc-addr") {
		t.Errorf("with a port that is taken: %v", err)
	}
	if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("there is an audit log: %v", err)
	}
}

// get sends an HTTP request with a token.
func get(t *testing.T, url, token string) {
	t.Helper()
	req, err := http.NewRequestWithContext(timeout(t), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+token)
	resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
}

// requestID opens a session, and returns the id of a request in it.
func (m *testMemberServer) requestID(t *testing.T, sequence uint64) *metasrvpb.RequestId {
	t.Helper()
	resp, err := m.cluster().OpenSession(with(t, testBootstrap), &metasrvpb.OpenSessionRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return &metasrvpb.RequestId{Session: resp.Session, Sequence: sequence}
}

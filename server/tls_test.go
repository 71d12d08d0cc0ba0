package server

import (
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// getTLS returns the status and the body of an HTTPS endpoint. files are the files of the client.
func getTLS(t *testing.T, addr, path string, files certs.Files) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(timeout(t), http.MethodGet, "https://"+addr+path, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	config := certstest.Open(t, files).Client("")
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: config}}
	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

// With TLS, clients need a certificate, except for health checks.
func TestTLS(t *testing.T) {
	ca := certstest.New(t)
	files, admin := ca.Member("m1"), ca.Client("alice", "admin")
	m := startLeader(t, func(c *Config) { c.TLS, c.ClientCertAuth = files, true })
	if _, err := m.store().Put(timeout(t), &metasrvpb.PutRequest{Key: []byte("k")}); err != nil {
		t.Errorf("an encrypted write: %v", err)
	}
	for _, test := range []struct {
		path  string
		files certs.Files
		want  int
	}{
		{"/readyz", certs.Files{TrustedCA: files.TrustedCA}, http.StatusOK},
		{"/livez", admin, http.StatusOK},
		{"/metrics", certs.Files{TrustedCA: files.TrustedCA}, http.StatusForbidden},
		{"/metrics", admin, http.StatusOK},
	} {
		if code, body := getTLS(t, m.HTTPAddr(), test.path, test.files); code != test.want {
			t.Errorf("%s with %q: %d, want %d: %s", test.path, test.files.Cert, code, test.want, body)
		}
	}
	if err := CheckAlive(t.Context(), m.cfg.DataDir); err != nil {
		t.Errorf("the health check of a container: %v", err)
	}
	_, metrics := getTLS(t, m.HTTPAddr(), "/metrics", admin)
	for _, whose := range []string{"member", "ca"} {
		if want := fmt.Sprintf("metasrv_certificate_not_after_timestamp_seconds{certificate=%q,port=\"client\"} ", whose); !strings.Contains(metrics, want) {
			t.Errorf("/metrics lacks %s", want)
		}
	}
	plain, err := grpc.NewClient(m.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	if _, err := metasrvpb.NewClusterClient(plain).Status(timeout(t), &metasrvpb.StatusRequest{}); refusalOf(err).Code != codes.Unavailable {
		t.Errorf("a client without TLS: %v", err)
	}
}

// While a cluster is switched to TLS, each port serves clients with and without TLS.
func TestAllowPlaintext(t *testing.T) {
	files := certstest.New(t).Member("m1")
	m := startLeader(t, func(c *Config) { c.TLS, c.AllowPlaintext = files, true })
	plain, err := grpc.NewClient(m.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	for name, conn := range map[string]*grpc.ClientConn{"encrypted": m.conn, "plaintext": plain} {
		if _, err := metasrvpb.NewClusterClient(conn).Status(timeout(t), &metasrvpb.StatusRequest{}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if code, body := m.get(t, "/metrics"); code != http.StatusOK {
		t.Errorf("plaintext: %d %s", code, body)
	}
	if code, body := getTLS(t, m.HTTPAddr(), "/metrics", files); code != http.StatusOK {
		t.Errorf("encrypted: %d %s", code, body)
	}
}

// The role in a client certificate counts at the HTTP ports, also while plaintext is allowed.
func TestRoleOfHTTPClient(t *testing.T) {
	ca := certstest.New(t)
	m := startLeader(t, func(c *Config) {
		c.TLS, c.AllowPlaintext, c.Auth, c.PprofAddr = ca.Member("m1"), true, true, "127.0.0.1:0"
	})
	reader := ca.Client("bob", "reader")
	for _, test := range []struct {
		addr, path string
		files      certs.Files
		want       int
	}{
		{m.HTTPAddr(), "/metrics", reader, http.StatusOK},
		{m.HTTPAddr(), "/metrics", certs.Files{TrustedCA: reader.TrustedCA}, http.StatusUnauthorized},
		{m.listeners.pprof.Addr().String(), "/debug/pprof/cmdline", reader, http.StatusForbidden},
		{m.listeners.pprof.Addr().String(), "/debug/pprof/cmdline", ca.Client("ann", "operator"), http.StatusOK},
	} {
		if code, body := getTLS(t, test.addr, test.path, test.files); code != test.want {
			t.Errorf("%s with %q: %d, want %d: %s", test.path, test.files.Cert, code, test.want, body)
		}
	}
}

// Members forward requests of GreptimeDB clients, also while only some of them have TLS.
func TestGreptimeRequestsReachTheLeaderOverTLS(t *testing.T) {
	files := certstest.New(t).Member("m1")
	for name, change := range map[string][2]func(*Config){
		"both encrypt":          {func(c *Config) { c.TLS = files }, func(c *Config) { c.TLS = files }},
		"the leader not yet":    {func(*Config) {}, func(c *Config) { c.TLS, c.AllowPlaintext = files, true }},
		"the leader since long": {func(c *Config) { c.TLS = files }, func(c *Config) { c.TLS, c.AllowPlaintext = files, true }},
	} {
		t.Run(name, func(t *testing.T) {
			leader, follower := startLeader(t, change[0]), startMember(t, change[1])
			follower.node.follow(&storagepb.MemberRecord{Id: "m2", GrpcAddr: leader.GRPCAddr()})
			var put metasrvpb.PutResponse
			follower.callGreptime(t, "Store/Put", &metasrvpb.PutRequest{Key: []byte("k"), Value: []byte("v")}, &put)
			if e := put.GetHeader().GetError(); e != nil {
				t.Errorf("a write by a follower: %v", e)
			}
		})
	}
}

func TestValidateTLS(t *testing.T) {
	full := certs.Files{Cert: "c", Key: "k", TrustedCA: "a"}
	for _, test := range []struct {
		name   string
		change func(*Config)
		want   string
	}{
		{"beyond loopback with certificates", func(c *Config) { c.GRPCAddr, c.TLS = "10.1.2.3:3002", full }, ""},
		{"beyond loopback without a CA", func(c *Config) { c.GRPCAddr, c.TLS = "10.1.2.3:3002", certs.Files{Cert: "c", Key: "k"} }, "--trusted-ca-file"},
		{"beyond loopback with tokens", func(c *Config) {
			c.GRPCAddr, c.HTTPAddr, c.TLS, c.Auth = "10.1.2.3:3002", "10.1.2.3:3004", certs.Files{Cert: "c", Key: "k"}, true
		}, ""},
		{"beyond loopback with tokens in plaintext", func(c *Config) { c.GRPCAddr, c.Auth = "10.1.2.3:3002", true }, "--cert-file"},
		{"raft with tokens", func(c *Config) {
			c.RaftAddr, c.PeerTLS, c.Auth = "10.1.2.3:3003", certs.Files{Cert: "c", Key: "k"}, true
		}, "--peer-trusted-ca-file"},
		{"raft with the files of clients", func(c *Config) { c.RaftAddr, c.TLS = "10.1.2.3:3003", full }, "--peer-trusted-ca-file"},
		{"beyond loopback with plaintext", func(c *Config) { c.GRPCAddr, c.TLS, c.AllowPlaintext = "10.1.2.3:3002", full, true }, "without --allow-plaintext"},
		{"no key", func(c *Config) { c.TLS.Cert = "c" }, "--key-file"},
		{"no certificate", func(c *Config) { c.PeerTLS.TrustedCA = "a" }, "--peer-cert-file"},
		{"revoked certificates without a CA", func(c *Config) { c.TLS = certs.Files{Cert: "c", Key: "k", CRL: "r"} }, "--client-crl-file"},
		{"no CA", func(c *Config) { c.PeerTLS, c.PeerClientCertAuth = certs.Files{Cert: "c", Key: "k"}, true }, "--peer-trusted-ca-file"},
		{"names without a CA", func(c *Config) { c.PeerAllowed.CommonNames = []string{"m1"} }, "needs --peer-trusted-ca-file"},
		{"an empty name", func(c *Config) { c.PeerTLS, c.PeerAllowed.CommonNames = full, []string{""} }, "has an empty name"},
		{"a pattern", func(c *Config) { c.PeerTLS, c.PeerAllowed.URIs = full, []string{"spiffe://a/*"} }, "is not a whole URI"},
		{"plaintext only", func(c *Config) { c.AllowPlaintext = true }, "--allow-plaintext"},
	} {
		t.Run(test.name, func(t *testing.T) {
			cfg := testConfig(t)
			test.change(&cfg)
			err := cfg.Validate()
			if test.want == "" && err != nil || test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)) {
				t.Errorf("%v, want %q", err, test.want)
			}
		})
	}
	cfg := testConfig(t)
	cfg.TLS = full
	if _, err := Start(cfg); err == nil || !strings.Contains(err.Error(), "--cert-file") {
		t.Errorf("missing files: %v", err)
	}
}

// Clients and other members would refuse a member that shows the certificate of a client or a
// datanode. So the member doesn't start with such a certificate, and names the flag.
func TestMemberNeedsItsOwnCertificate(t *testing.T) {
	ca := certstest.New(t)
	for role, files := range map[string]certs.Files{"admin": ca.Client("alice", "admin"), "datanode": ca.Node("d1", "datanode")} {
		for flag, use := range map[string]func(*Config){
			"--cert-file":      func(c *Config) { c.TLS = files },
			"--peer-cert-file": func(c *Config) { c.PeerTLS = files },
		} {
			cfg := testConfig(t)
			use(&cfg)
			s, err := Start(cfg)
			if err == nil {
				t.Errorf("a member starts with the role %s in %s", role, flag)
				_ = s.Close()
				continue
			}
			for _, want := range []string{flag, "names the role " + role, "metactl cert create-member " + cfg.NodeID} {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%q lacks %q", err, want)
				}
			}
		}
	}
}

// A certificate of another CA may name no role, but it must be for servers.
func TestMemberCertificateIsForServers(t *testing.T) {
	for usage, fits := range map[x509.ExtKeyUsage]bool{x509.ExtKeyUsageServerAuth: true, x509.ExtKeyUsageClientAuth: false} {
		err := (&Config{}).checkMemberCertificate(&x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{usage}})
		if (err == nil) != fits || !fits && !strings.Contains(err.Error(), "is for clients only") {
			t.Errorf("usage %v: %v", usage, err)
		}
	}
}

// A running member keeps its certificate if the files get the certificate of a client.
func TestMemberKeepsItsCertificate(t *testing.T) {
	ca := certstest.New(t)
	files, admin := ca.Member("m1"), ca.Client("alice", "admin")
	m := startLeader(t, func(c *Config) { c.TLS = files })
	certstest.Copy(t, files.Cert, admin.Cert)
	certstest.Copy(t, files.Key, admin.Key)
	if code, body := getTLS(t, m.HTTPAddr(), "/livez", admin); code != http.StatusOK {
		t.Errorf("%d: %s", code, body)
	}
}

package e2e

import (
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/rpc"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// createCerts creates the certificates of all members and of an admin, as an operator does.
func (c *cluster) createCerts(dir string) (admin certs.Files) {
	c.t.Helper()
	create := func(args ...string) {
		c.t.Helper()
		if out, err := exec.Command(metactl, append(append([]string{"cert"}, args...), "--dir", dir)...).CombinedOutput(); err != nil {
			c.t.Fatalf("metactl cert %v: %v\n%s", args, err, out)
		}
	}
	create("create-ca")
	for _, m := range c.members {
		create("create-member", m.ID, "--host", "127.0.0.1")
	}
	create("create-client", "alice", "--role", "admin")
	create("create-client", "bob", "--role", "reader")
	return certs.Files{Cert: filepath.Join(dir, "alice.crt"), Key: filepath.Join(dir, "alice.key"), TrustedCA: filepath.Join(dir, "ca.crt")}
}

// restart stops a member in an orderly way, and starts it with args. It waits until the member
// follows a metasrv leader, because the next member may stop only then.
func (c *cluster) restart(m *member, args ...string) {
	c.t.Helper()
	if err := m.Signal(syscall.SIGTERM); err != nil {
		c.t.Fatal(err)
	}
	<-m.Done()
	m.args = args
	c.start(m)
	eventually(c.t, m.ID+" knows a metasrv leader", func() bool {
		s, err := metasrvpb.NewClusterClient(m.conn).Status(c.t.Context(), &metasrvpb.StatusRequest{})
		return err == nil && s.GetLeader() != nil
	})
	c.leader()
}

// A running cluster is switched to TLS member by member, while a client writes. First all members
// accept both kinds of connections. Then the clients are switched, and at last the members refuse
// plaintext and check the roles of their callers.
func TestSwitchToTLS(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	dir := t.TempDir()
	admin := c.createCerts(dir)
	flags := func(m *member) []string {
		cert, key := filepath.Join(dir, m.ID+".crt"), filepath.Join(dir, m.ID+".key")
		return []string{
			"--cert-file", cert, "--key-file", key, "--trusted-ca-file", admin.TrustedCA, "--client-cert-auth",
			"--peer-cert-file", cert, "--peer-key-file", key, "--peer-trusted-ca-file", admin.TrustedCA, "--peer-client-cert-auth",
		}
	}
	plain := c.client()
	// Tokens can be created before the members check them.
	if _, err := metasrvpb.NewAuthClient(plain).CreateToken(t.Context(),
		&metasrvpb.CreateTokenRequest{Hash: auth.Hash("carl"), Name: "carl", Role: auth.Reader}); err != nil {
		t.Fatal(err)
	}
	w := startWriter(t, plain)
	for _, m := range c.members {
		c.restart(m, append(flags(m), "--allow-plaintext")...)
	}
	w.end(t, plain)

	endpoints := c.endpoints()
	encrypted, err := client.New(client.Config{Endpoints: endpoints, CallTimeout: waitLimit, TLS: admin})
	if err != nil {
		t.Fatal(err)
	}
	defer encrypted.Close()
	store, err := certs.Open(admin, nil)
	if err != nil {
		t.Fatal(err)
	}
	w = startWriter(t, encrypted)
	for _, m := range c.members {
		_ = m.conn.Close()
		c.connect(m, grpc.WithTransportCredentials(rpc.Client(store)))
		c.restart(m, append(flags(m), "--auth")...)
	}
	w.end(t, encrypted)

	for who, with := range map[string][]string{
		"bob":  {"--cert", filepath.Join(dir, "bob.crt"), "--key", filepath.Join(dir, "bob.key")},
		"carl": {"--cert", admin.Cert, "--key", admin.Key, "--token", "carl"},
	} {
		out, err := c.command(append(with, "--cacert", admin.TrustedCA, "kv", "put", "k", "v")...).CombinedOutput()
		if err == nil || !strings.Contains(string(out), who+" (reader) may not call") {
			t.Errorf("metactl lets %s write: %v\n%s", who, err, out)
		}
	}
	out, err := c.command("status").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "does it need TLS (--cacert)") {
		t.Errorf("without TLS, metactl says %v\n%s", err, out)
	}
	out, err = c.command("--cacert", admin.TrustedCA, "status").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "asks for a certificate: use --cert and --key") {
		t.Errorf("without a certificate, metactl says %v\n%s", err, out)
	}
}

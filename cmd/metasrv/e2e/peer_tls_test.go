package e2e

import (
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/certs/rpc"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func peerFlags(f certs.Files) []string {
	return []string{"--peer-cert-file", f.Cert, "--peer-key-file", f.Key, "--peer-trusted-ca-file", f.TrustedCA}
}

// awaitOutput runs metactl until its output has all parts, and returns the output. A part that
// begins with "!" must be absent.
func (c *cluster) awaitOutput(command string, parts ...string) (text string) {
	c.t.Helper()
	found := false
	defer func() {
		if !found {
			c.t.Logf("metactl %s:\n%s", command, text)
		}
	}()
	eventually(c.t, fmt.Sprintf("metactl %s says %q", command, parts), func() bool {
		out, _ := c.command(strings.Fields(command)...).CombinedOutput()
		text = string(out)
		found = !slices.ContainsFunc(parts, func(part string) bool {
			part, absent := strings.CutPrefix(part, "!")
			return strings.Contains(text, part) == absent
		})
		if !found {
			time.Sleep(200 * time.Millisecond) // each attempt starts a process
		}
		return found
	})
	return text
}

// wrongCertificates returns faulty certificates of a member, by a part of their error.
func wrongCertificates(t *testing.T, ca *certstest.ExternalCA, id string) map[string]certs.Files {
	otherHost, serverOnly := certstest.CertTemplate(id, "member", certstest.Year), certstest.CertTemplate(id, "member", certstest.Year)
	otherHost.IPAddresses, serverOnly.ExtKeyUsage = []net.IP{net.IPv4(127, 0, 0, 2)}, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	return map[string]certs.Files{
		"signed by unknown authority":             certstest.NewExternalCA(t, "other").Sign(certstest.CertTemplate(id, "member", certstest.Year)),
		"valid for 127.0.0.2, not 127.0.0.1":      ca.Sign(otherHost),
		"has expired":                             ca.Sign(certstest.CertTemplate(id, "member", -time.Hour)),
		"lacks the extended key usage clientAuth": ca.Sign(serverOnly),
	}
}

// While a cluster bootstraps and while a member joins, the status, the logs and a promotion name a
// faulty certificate. With the right files, the member goes on without a restart.
func TestFaultyCertificateOfAMemberIsNamed(t *testing.T) {
	suite.SlowE2E(t)
	t.Parallel()
	ca := certstest.NewExternalCA(t, "company")
	good := func(id string) certs.Files { return ca.Sign(certstest.CertTemplate(id, "member", certstest.Year)) }
	for why, wrong := range wrongCertificates(t, ca, "faulty") {
		t.Run(why, func(t *testing.T) {
			t.Parallel()
			c := prepareCluster(t, t.TempDir())
			c.members = c.members[:2]
			t.Cleanup(c.end)
			launch := func(m *member, cert certs.Files) certs.Files {
				files := good(m.ID)
				certstest.ReplaceKeyPair(t, files, cert)
				m.args = peerFlags(files)
				c.start(m)
				c.connect(m)
				return files
			}
			const name = `certificate of "faulty"`
			launch(c.members[0], good("m1"))
			files := launch(c.members[1], wrong)
			c.awaitOutput("status", name, why, "metactl cert create-member m2", "!systemctl start")
			for _, m := range c.members {
				eventually(t, m.ID+" logs the certificate", func() bool { return strings.Contains(m.log(t), `certificate of \"faulty`) })
			}
			certstest.ReplaceKeyPair(t, files, good("m2"))
			c.awaitOutput("status", "healthy", "!notice")

			m3 := c.newcomer("m3")
			files = launch(m3, wrong)
			c.awaitOutput("member add m3 --raft-addr "+m3.Raft, "m3")
			c.awaitOutput("member promote m3", name, why)
			c.awaitOutput("status", name, why, "!systemctl start", "!member add")
			certstest.ReplaceKeyPair(t, files, good("m3"))
			c.awaitOutput("status", "healthy")

			certstest.ReplaceKeyPair(t, files, wrong) // the open connections still work
			c.awaitOutput("status", "degraded", name, why)
		})
	}
}

// A cluster whose certificates partly lack the role keeps working. The status names the open raft
// ports, until their members have the role or a list of names.
func TestCertificatesWithAndWithoutTheRole(t *testing.T) {
	t.Parallel()
	ca, c := certstest.NewExternalCA(t, "company"), prepareCluster(t, t.TempDir())
	var files []certs.Files
	for i, role := range []string{"member", "", ""} {
		files = append(files, ca.Sign(certstest.CertTemplate(c.members[i].ID, role, certstest.Year)))
		c.members[i].args = append(peerFlags(files[i]), "--audit-log", "log")
	}
	c.startAll()
	c.restart(c.members[0], c.members[0].args...)
	c.awaitOutput("status", "healthy", "the raft port of m2, m3 accepts any certificate")
	certstest.ReplaceKeyPair(t, files[1], ca.Sign(certstest.CertTemplate("m2", "member", certstest.Year)))
	c.restart(c.members[2], append(c.members[2].args, "--peer-cert-allowed-cn", "m3, m1", "--peer-cert-allowed-cn", "m2")...)
	c.awaitOutput("status", "healthy", "!notice")
	for _, m := range c.members {
		caller{files: ca.Sign(certstest.CertTemplate("grafana", "", certstest.Year))}.callRaft(t, m.Raft)
	}
	c.awaitOutput("audit", "grafana", "TLS/peer", "UNAUTHENTICATED")
}

// A member with the role follows a leader without it that has joined while the member was down.
func TestLeaderWithoutTheRoleJoinedMeanwhile(t *testing.T) {
	t.Parallel()
	ca, c := certstest.NewExternalCA(t, "company"), prepareCluster(t, t.TempDir())
	flags := func(id, role string) []string {
		return peerFlags(ca.Sign(certstest.CertTemplate(id, role, certstest.Year)))
	}
	for i, role := range []string{"member", "", ""} {
		c.members[i].args = flags(c.members[i].ID, role)
	}
	c.startAll()
	c.awaitOutput("status", "healthy")
	c.kill(c.members[0])
	m4 := c.newcomer("m4")
	m4.args = flags("m4", "")
	c.start(m4)
	c.connect(m4)
	for _, command := range []string{"add m4 --raft-addr " + m4.Raft, "promote m4", "transfer-leader m4"} {
		c.awaitOutput("member "+command, "!metactl:")
	}
	c.start(c.members[0])
	c.awaitOutput("status", "healthy")
}

// Members with the role accept a member without it at a new address, which it has not published.
func TestMemberWithoutTheRoleMoves(t *testing.T) {
	t.Parallel()
	ca, c := certstest.NewExternalCA(t, "company"), prepareCluster(t, t.TempDir())
	for i, role := range []string{"member", "member", ""} {
		c.members[i].args = peerFlags(ca.Sign(certstest.CertTemplate(c.members[i].ID, role, certstest.Year)))
	}
	c.startAll()
	c.awaitOutput("status", "healthy")
	m3 := c.members[2]
	c.kill(m3)
	m3.Raft = freeAddrs(t, 1)[0]
	c.awaitOutput("member update m3 --raft-addr "+m3.Raft, "!metactl:")
	c.start(m3)
	c.awaitOutput("status", "healthy")
}

// The CA is changed as docs/tls.md says, while a client writes. Its last step closes all
// connections, because they began with the old certificates.
func TestChangeOfTheCA(t *testing.T) {
	suite.SlowE2E(t)
	t.Parallel()
	old, next, c := certstest.NewExternalCA(t, "old"), certstest.NewExternalCA(t, "new"), prepareCluster(t, t.TempDir(), "--auth")
	t.Cleanup(c.end)
	admin := old.Sign(certstest.CertTemplate("ann", "admin", certstest.Year))
	renewals := map[certs.Files]certs.Files{admin: next.Sign(certstest.CertTemplate("ann", "admin", certstest.Year))}
	for _, m := range c.members {
		f := old.Sign(certstest.CertTemplate(m.ID, "member", certstest.Year))
		renewals[f] = next.Sign(certstest.CertTemplate(m.ID, "member", certstest.Year))
		m.args = append(peerFlags(f), "--cert-file", f.Cert, "--key-file", f.Key, "--trusted-ca-file", f.TrustedCA)
		c.start(m)
		c.connect(m)
	}
	status := fmt.Sprintf("status --cacert %s --cert %s --key %s", admin.TrustedCA, admin.Cert, admin.Key)
	c.awaitOutput(status, "healthy")
	cl, err := client.New(client.Config{Endpoints: c.endpoints(), CallTimeout: waitLimit, TLS: admin})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	stolen := old.Sign(certstest.CertTemplate("eve", "admin", 24*time.Hour))
	conn, err := grpc.NewClient(c.members[0].GRPC, grpc.WithTransportCredentials(rpc.Client(certstest.Open(t, stolen))))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.Connect()
	w := startWriter(t, cl)
	c.awaitOutput(status, `the certificate of the caller "eve" expires`)
	own := c.members[0].args[len(c.members[0].args)-1]
	certstest.Write(t, own, append(next.PEM(), old.PEM()...))
	c.awaitOutput(status, "--trusted-ca-file is on (CAs ", "at m2, m3")
	for _, step := range []func(certs.Files){
		func(f certs.Files) { certstest.Write(t, f.TrustedCA, append(old.PEM(), next.PEM()...)) },
		func(f certs.Files) { certstest.ReplaceKeyPair(t, f, renewals[f]) },
		func(f certs.Files) { certstest.Write(t, f.TrustedCA, next.PEM()) },
	} {
		for f := range renewals {
			step(f)
		}
		c.awaitOutput(status, "healthy", "!differ")
	}
	c.awaitOutput(status, "healthy", "!notice")
	w.end(t, cl)
}

// With tokens only, no flag names the CA of the gRPC ports. Followers still forward GreptimeDB
// writes.
func TestForwardingWithTokensOnly(t *testing.T) {
	t.Parallel()
	c := prepareCluster(t, t.TempDir(), "--auth", "--bootstrap-token-file", writeBootstrap(t))
	t.Cleanup(c.end)
	ca := certstest.New(t)
	for _, m := range c.members {
		f := ca.Member(m.ID)
		m.args = []string{"--cert-file", f.Cert, "--key-file", f.Key}
		c.connect(m, grpc.WithTransportCredentials(rpc.Client(certstest.Open(t, certs.Files{TrustedCA: f.TrustedCA}))))
		c.start(m)
	}
	for _, m := range c.members {
		eventually(t, "an early write at "+m.ID, func() bool {
			var put metasrvpb.PutResponse
			err := m.conn.Invoke(caller{token: bootstrapToken}.with(t.Context()), greptimePackage+"Store/Put", &metasrvpb.PutRequest{Key: []byte("k")}, &put)
			return err == nil && put.GetHeader().GetError() == nil
		})
	}
}

package server

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/audit"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/certs/rpc"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// dialWith returns a connection of a client with these files.
func (m *testMemberServer) dialWith(t *testing.T, files certs.Files) *grpc.ClientConn {
	t.Helper()
	network := m.cfg.Network
	if encrypted, is := network.(*peernet.TLS); is {
		network = encrypted.Network
	}
	conn, err := grpc.NewClient("passthrough:///"+m.GRPCAddr(), grpc.WithTransportCredentials(rpc.Client(certstest.Open(t, files))), grpc.WithContextDialer(network.Dial))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func askStatus(ctx context.Context, conn *grpc.ClientConn) error {
	_, err := metasrvpb.NewClusterClient(conn).Status(ctx, &metasrvpb.StatusRequest{})
	return err
}

// inMemory puts a member on a network in memory, for simulated time.
func inMemory(c *Config) {
	host := new(memnet.Net).Host("127.0.0.1")
	c.GRPCAddr, c.RaftAddr, c.HTTPAddr = "127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"
	c.Network, c.Listen = host, host.Listen
}

// recheckTime is a little more than a member needs to notice changed files.
const recheckTime = 1100 * time.Millisecond

// storedCalls returns the audited calls of a method that the state has.
func (m *testMemberServer) storedCalls(t *testing.T, method string) (calls []*metasrvpb.AuditedCall) {
	t.Helper()
	for c, err := range audit.Latest(m.node.View(), audit.Filter{Method: method}, audit.Position{}) {
		if err != nil {
			t.Fatal(err)
		}
		calls = append(calls, c)
	}
	return calls
}

// A revocation and the removal of a CA reach open connections. A client that has got a new
// certificate meanwhile goes on without a restart.
func TestChangedTrustReachesOpenConnections(t *testing.T) {
	for _, change := range []string{"revoked", "CA removed"} {
		for _, setup := range []string{"certificate", "certificate and token", "no --auth", "own key does not match", "own key is missing"} {
			t.Run(change+", "+setup, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { changeTrust(t, change, setup) })
			})
		}
	}
}

func changeTrust(t *testing.T, change, setup string) {
	ca := certstest.New(t)
	own, alice := ca.Member("m1"), ca.Client("alice", "reader")
	own.CRL, own.TrustedCA = ca.Revoke(), own.TrustedCA+".own"
	certstest.Copy(t, own.TrustedCA, alice.TrustedCA)
	_, checked := withAuth(t)
	if setup == "no --auth" {
		checked = func(*Config) {}
	}
	m := startLeader(t, inMemory, checked, func(c *Config) { c.TLS = own })
	ctx, conn := timeout(t), m.dialWith(t, alice)
	switch setup {
	case "certificate and token":
		ctx = with(t, testBootstrap)
	case "own key does not match":
		certstest.Copy(t, own.Key, alice.Key)
	case "own key is missing":
		if err := os.Remove(own.Key); err != nil {
			t.Fatal(err)
		}
	}
	if err := askStatus(ctx, conn); err != nil {
		t.Fatal(err)
	}
	renewed, want := ca.Client("alice2", "reader"), "was revoked"
	if change == "revoked" {
		ca.Revoke(alice)
	} else {
		renewed, want = certstest.New(t).Client("alice2", "reader"), "unknown certificate authority"
		certstest.Copy(t, own.TrustedCA, renewed.TrustedCA)
	}
	time.Sleep(recheckTime)
	if err := askStatus(ctx, conn); !contains(fmt.Sprint(err), want) {
		t.Errorf("got %v, want %q", err, want)
	}
	certstest.ReplaceKeyPair(t, alice, renewed)
	time.Sleep(3 * time.Second)
	if err := askStatus(ctx, conn); err != nil {
		t.Errorf("with a new certificate: %v", err)
	}
}

// A further CA ends no connection, not even if its certificate has expired since the handshake.
func TestAddedCAKeepsOpenConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := certstest.NewExternalCA(t, "old")
		own := ca.Sign(certstest.CertTemplate("m1", "member", certstest.Year))
		conn := startLeader(t, inMemory, func(c *Config) { c.TLS = own }).dialWith(t, ca.Sign(certstest.CertTemplate("dn1", "datanode", time.Second)))
		for range 4 {
			if err := askStatus(timeout(t), conn); err != nil {
				t.Fatal(err)
			}
			certstest.Write(t, own.TrustedCA, append(ca.PEM(), certstest.NewExternalCA(t, "new").PEM()...))
			time.Sleep(recheckTime)
		}
	})
}

// Each port logs and audits refused certificates. A flood of them fills neither.
func TestRefusedCertificatesAreRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, other, dir := certstest.NewExternalCA(t, "company"), certstest.NewExternalCA(t, "other"), t.TempDir()
		own := ca.Sign(certstest.CertTemplate("m1", "member", certstest.Year))
		log, err := os.Create(filepath.Join(dir, "log"))
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		m := startLeader(t, inMemory, func(c *Config) {
			c.TLS, c.Auth, c.Logger, c.AuditLog = own, true, slog.New(slog.NewTextHandler(log, nil)), filepath.Join(dir, "audit")
		})
		knock := func(addr string, files certs.Files) {
			files.TrustedCA = own.TrustedCA
			conn, err := certs.Dialer{Store: certstest.Open(t, files), Dial: m.cfg.Network.Dial}.DialContext(t.Context(), addr)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if _, err := conn.Read(make([]byte, 1)); !certs.IsAlert(err) {
				t.Fatalf("not refused: %v", err)
			}
			synctest.Wait()
		}
		knock(m.GRPCAddr(), ca.Sign(certstest.CertTemplate("dn1", "datanode", -time.Hour)))
		knock(m.HTTPAddr(), ca.Sign(certstest.CertTemplate("prometheus", "reader", -time.Hour)))
		knock(m.GRPCAddr(), certs.Files{})
		for i := range 100 {
			knock(m.GRPCAddr(), other.Sign(certstest.CertTemplate(fmt.Sprint("eve", i), "admin", time.Hour)))
		}
		time.Sleep(11 * time.Second)
		for name, line := range map[string]string{"log": "refused a certificate", "audit": "TLS/client"} {
			text, err := os.ReadFile(filepath.Join(dir, name))
			if err != nil || strings.Count(string(text), line) > 25 || !contains(string(text), line, "dn1", "prometheus", "has expired", "no certificate", "eve0", "unknown authority") {
				t.Errorf("%s: %v\n%s", name, err, text)
			}
		}
		counts := map[string]uint64{}
		for _, c := range m.storedCalls(t, "TLS") {
			counts[c.Who] += c.Count
		}
		if want := map[string]uint64{"dn1": 1, "prometheus": 1, "": 101}; !maps.Equal(counts, want) {
			t.Errorf("the state counts %v, want %v", counts, want)
		}
	})
}

// Without a CA for clients, a follower trusts the leader by the CA of the members, and by no other.
func TestForwardingWithoutClientCA(t *testing.T) {
	own := certstest.New(t).Member("m1")
	_, checked := withAuth(t)
	tokensOnly := func(f certs.Files) func(*Config) {
		return func(c *Config) { c.TLS, c.PeerTLS = certs.Files{Cert: f.Cert, Key: f.Key}, f }
	}
	follower := startMember(t, checked, tokensOnly(own))
	for want, files := range map[string]certs.Files{"": own, "unknown authority": certstest.New(t).Member("m2")} {
		follower.node.follow(&storagepb.MemberRecord{Id: "m2", GrpcAddr: startLeader(t, checked, tokensOnly(files)).GRPCAddr()})
		var put metasrvpb.PutResponse
		err := follower.dialWith(t, certs.Files{TrustedCA: own.TrustedCA}).Invoke(with(t, testBootstrap), "/greptime.v1.meta.Store/Put", &metasrvpb.PutRequest{Key: []byte("k")}, &put)
		if got := put.GetHeader().GetError().GetErrMsg(); err != nil || (got == "") != (want == "") || !contains(got, want) {
			t.Errorf("got %q and %v, want %q", got, err, want)
		}
	}
}

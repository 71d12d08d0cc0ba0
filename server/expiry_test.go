package server

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/certs/certstest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// wantNotice checks that the status has exactly one notice, with all parts. Without parts, it must
// have none.
func (m *testMemberServer) wantNotice(t *testing.T, parts ...string) {
	t.Helper()
	synctest.Wait()
	if got := m.monitor.Status(t.Context()).GetNotices(); len(got) != min(1, len(parts)) || !contains(strings.Join(got, ""), parts...) {
		t.Errorf("notices %q, want one with %q", got, parts)
	}
}

// gaugeOf returns a metric of a member, by the value of its only label.
func (m *testMemberServer) gaugeOf(t *testing.T, name, label string) float64 {
	t.Helper()
	families, err := m.registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, metric := range f.GetMetric() {
			if f.GetName() == name && metric.GetLabel()[0].GetValue() == label {
				return metric.GetGauge().GetValue()
			}
		}
	}
	return -1
}

// The status names the certificate of a caller that expires first, until the caller has a new one.
func TestCertificatesOfCallersExpire(t *testing.T) {
	const day = 24 * time.Hour
	for name, test := range map[string]struct {
		leaf, intermediate time.Duration
		kind, want         string
	}{
		"leaf":                 {3 * day, certstest.Year, "certificate", `the certificate of the caller "dn1" expires at 2000-01-04`},
		"intermediate":         {certstest.Year, 2 * day, "ca", `the CA "issuing" in the certificate chain of callers expires at 2000-01-03`},
		"expired leaf":         {-day, certstest.Year, "certificate", `"dn1" has expired at 1999-12-31`},
		"expired intermediate": {certstest.Year, -day, "ca", `"issuing" in the certificate chain of callers has expired`},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				root := certstest.NewExternalCA(t, "root")
				files := root.Intermediate("issuing", test.intermediate).Sign(certstest.CertTemplate("dn1", "datanode", test.leaf))
				first := min(test.leaf, test.intermediate)
				end := time.Now().Add(first)
				m := startLeader(t, inMemory, func(c *Config) { c.TLS = root.Sign(certstest.CertTemplate("m1", "member", certstest.Year)) })
				forged := certstest.NewExternalCA(t, "other").Sign(certstest.CertTemplate("eve", "datanode", -day))
				forged.TrustedCA = files.TrustedCA
				if askStatus(timeout(t), m.dialWith(t, root.Sign(certstest.CertTemplate("dn2", "datanode", 20*day)))) != nil || askStatus(timeout(t), m.dialWith(t, forged)) == nil {
					t.Fatal("the wrong caller was served")
				}
				m.wantNotice(t)
				conn := m.dialWith(t, files)
				if err := askStatus(timeout(t), conn); (err == nil) != (first > 0) {
					t.Fatal(err)
				}
				m.wantNotice(t, test.want)
				at, count := m.gaugeOf(t, "metasrv_caller_credential_not_after_timestamp_seconds", test.kind), m.gaugeOf(t, "metasrv_caller_credentials_expiring", test.kind)
				if int64(at) != end.Unix() || count != 1 {
					t.Errorf("the metrics have %v credentials, the first at %v", count, at)
				}
				certstest.ReplaceKeyPair(t, files, root.Sign(certstest.CertTemplate("dn1", "datanode", certstest.Year)))
				time.Sleep(2 * recheckTime)
				if err := askStatus(timeout(t), conn); err != nil {
					t.Fatal(err)
				}
				m.wantNotice(t)
			})
		})
	}
}

// Only tokens in use are named, from the last fifth of their life on.
func TestTokensOfCallersExpire(t *testing.T) {
	_, checked := withAuth(t)
	simulateLeader(t, func(t *testing.T, m *testMemberServer) {
		tokens := metasrvpb.NewAuthClient(m.conn)
		for name, ttl := range map[string]uint64{"unused": 90_000, "dn1": 100_000, "dn2": 101_000} {
			if _, err := tokens.CreateToken(with(t, testBootstrap), &metasrvpb.CreateTokenRequest{Hash: auth.Hash(name), Name: name, Role: auth.Datanode, NodeId: 7, TtlMs: ttl}); err != nil {
				t.Fatal(err)
			}
		}
		if err := errors.Join(askStatus(with(t, "dn1"), m.conn), askStatus(with(t, "dn2"), m.conn)); err != nil {
			t.Fatal(err)
		}
		m.wantNotice(t)
		time.Sleep(85 * time.Second)
		m.wantNotice(t, `the token "dn1"`, "expires at 2000-01-01 00:01:40 UTC, followed by dn2.", "--role datanode --node 7 --replaces dn1")
		if _, err := tokens.RevokeToken(with(t, testBootstrap), &metasrvpb.RevokeTokenRequest{Name: "dn1"}); err != nil {
			t.Fatal(err)
		}
		m.wantNotice(t, `the token "dn2"`)
		time.Sleep(time.Minute)
		m.createToken(t, "new", auth.Datanode, 7) // removes the expired tokens from the state
		wantRefusal(t, askStatus(with(t, "dn2"), m.conn), refusal{Code: codes.Unauthenticated, Reason: "UNAUTHENTICATED"})
		time.Sleep(2 * time.Minute)
		m.wantNotice(t, `the token "dn2"`, "has expired")
		time.Sleep(2 * time.Minute)
		m.wantNotice(t)
	}, checked)
}

// A client keeps its connection after a renewal if a new connection would fail.
func TestRenewalCostsNoWorkingConnection(t *testing.T) {
	for _, fault := range []string{"other CA", "no role", "the member has expired"} {
		t.Run(fault, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ca := certstest.NewExternalCA(t, "root")
				issuer, role, left := ca, "datanode", certstest.Year
				switch fault {
				case "other CA":
					issuer = certstest.NewExternalCA(t, "root")
				case "no role":
					role = ""
				default:
					left = time.Second
				}
				files := ca.Sign(certstest.CertTemplate("dn1", "datanode", time.Hour))
				conn := startLeader(t, inMemory, func(c *Config) { c.TLS, c.Auth = ca.Sign(certstest.CertTemplate("m1", "member", left)), true }).dialWith(t, files)
				for range 3 {
					if err := askStatus(timeout(t), conn); err != nil {
						t.Fatal(err)
					}
					time.Sleep(recheckTime)
					certstest.ReplaceKeyPair(t, files, issuer.Sign(certstest.CertTemplate("dn1", role, certstest.Year)))
				}
			})
		})
	}
}

// The usual advice for a silent datanode is to start it. So the status adds that TLS fails.
func TestRefusedCertificateIsNamedWhileNodesAreSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := certstest.New(t)
		own, node := ca.Member("m1"), ca.Client("dn1", "datanode")
		own.CRL = ca.Revoke(node)
		m := startLeader(t, inMemory, func(c *Config) { c.TLS, c.SuspectAfter = own, 5*time.Second })
		m.addDatanode(t, 1)
		m.dialWith(t, node).Connect()
		m.wantNotice(t)
		time.Sleep(10 * time.Second)
		m.wantNotice(t, "nodes are silent", `"dn1" was revoked`)
	})
}

package issue

import (
	"crypto/x509"
	"encoding/pem"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/metasrv/metasrv/certs"
)

func newCA(t *testing.T) *CA {
	t.Helper()
	ca, err := NewCA("metasrv", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

func parse(t *testing.T, pair Pair, err error) *x509.Certificate {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(pair.Cert)
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

// The server decides by the subject what a client may do, so its form is fixed.
func TestSubjects(t *testing.T) {
	ca := newCA(t)
	of := func(pair Pair, err error) []string {
		s := parse(t, pair, err).Subject
		return append(append([]string{s.CommonName}, s.Organization...), s.OrganizationalUnit...)
	}
	for _, test := range []struct{ got, want []string }{
		{of(ca.Client("alice", "operator", 0, time.Hour)), []string{"alice", "metasrv:operator"}},
		{of(ca.Client("dn7", "datanode", 7, time.Hour)), []string{"dn7", "metasrv:datanode", "node:7"}},
		{of(ca.Member("m1", []string{"10.0.0.1"}, time.Hour)), []string{"m1", "metasrv:member"}},
	} {
		if diff := cmp.Diff(test.want, test.got); diff != "" {
			t.Error(diff)
		}
	}
}

// With hosts, a client is also a server, but never a member.
func TestServing(t *testing.T) {
	ca := newCA(t)
	pair, err := ca.IssueServerCert("dn7", "datanode", 7, []string{"10.0.0.7", "dn7.example"}, time.Hour)
	cert := parse(t, pair, err)
	if !certs.AllowsServerAuth(cert) || cert.VerifyHostname("10.0.0.7") != nil || cert.VerifyHostname("dn7.example") != nil {
		t.Error("the certificate can't serve")
	}
	if certs.CheckRole(cert, "datanode") != nil || certs.CheckRole(cert, certs.RoleMember) == nil {
		t.Errorf("the role is %q", certs.RoleOf(cert))
	}
	pair, err = ca.Client("dn7", "datanode", 7, time.Hour)
	if certs.AllowsServerAuth(parse(t, pair, err)) {
		t.Error("a certificate without hosts can serve")
	}
}

// A client certificate must not serve as the certificate of a member.
func TestUses(t *testing.T) {
	ca := newCA(t)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca.Cert)
	pair, err := ca.Member("m1", []string{"10.0.0.1", "m1.example"}, 48*time.Hour)
	member := parse(t, pair, err)
	pair, err = ca.Client("c", "reader", 0, time.Hour)
	client := parse(t, pair, err)
	validFor := func(cert *x509.Certificate, host string, use x509.ExtKeyUsage) bool {
		_, err := cert.Verify(x509.VerifyOptions{Roots: roots, DNSName: host, KeyUsages: []x509.ExtKeyUsage{use}})
		return err == nil
	}
	if !validFor(member, "10.0.0.1", x509.ExtKeyUsageServerAuth) || !validFor(member, "m1.example", x509.ExtKeyUsageServerAuth) || !validFor(member, "", x509.ExtKeyUsageClientAuth) {
		t.Error("the certificate of a member is not valid")
	}
	if validFor(member, "10.0.0.2", x509.ExtKeyUsageServerAuth) {
		t.Error("the certificate of a member is valid for another host")
	}
	if validFor(client, "", x509.ExtKeyUsageServerAuth) || !validFor(client, "", x509.ExtKeyUsageClientAuth) {
		t.Error("the certificate of a client must be valid for clients only")
	}
	if member.NotAfter.After(ca.cert.NotAfter) {
		t.Error("the certificate outlives its CA")
	}
}

func TestRefusals(t *testing.T) {
	ca, other := newCA(t), newCA(t)
	pair, _ := ca.Client("c", "reader", 0, time.Hour)
	member, _ := ca.Member("m1", []string{"10.0.0.1"}, time.Hour)
	for name, test := range map[string]struct {
		err  func() error
		want string
	}{
		"role":            {func() error { _, err := ca.Client("c", "root", 0, time.Hour); return err }, `"root" is no role`},
		"node":            {func() error { _, err := ca.Client("c", "reader", 7, time.Hour); return err }, "only datanodes"},
		"reader's host":   {func() error { _, err := ca.IssueServerCert("c", "reader", 0, []string{"h"}, time.Hour); return err }, "serves nobody"},
		"port":            {func() error { _, err := ca.Member("m1", []string{"h:1"}, time.Hour); return err }, "neither a host name"},
		"no host":         {func() error { _, err := ca.Member("m1", nil, time.Hour); return err }, "no host"},
		"every address":   {func() error { _, err := ca.Member("m1", []string{"0.0.0.0"}, time.Hour); return err }, "not the address"},
		"no CA":           {func() error { _, err := ParseCA(pair); return err }, "not the certificate of a CA"},
		"key of another":  {func() error { _, err := ParseCA(Pair{ca.Cert, other.Key}); return err }, "does not belong"},
		"not PEM":         {func() error { _, err := ParseCA(Pair{[]byte("x"), ca.Key}); return err }, "PEM"},
		"no time at all":  {func() error { _, err := ca.Client("c", "reader", 0, 0); return err }, "can't be valid"},
		"revoked CA":      {func() error { _, err := ca.Revoke(nil, ca.Cert); return err }, "is a CA"},
		"revoked member":  {func() error { _, err := ca.Revoke(nil, member.Cert); return err }, "is a member"},
		"client nameless": {func() error { _, err := ca.Client("", "reader", 0, time.Hour); return err }, "no name"},
	} {
		if err := test.err(); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v, want %q", name, err, test.want)
		}
	}
}

package server

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// testCA signs certificates.
type testCA struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// issue returns a certificate for a subject. A nil CA issues its own certificate.
func (ca *testCA) issue(t *testing.T, subject pkix.Name) (tls.Certificate, *testCA) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: subject, NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}, BasicConstraintsValid: true, IsCA: ca == nil,
	}
	if ca == nil {
		ca = &testCA{cert: template, key: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, ca.cert, &key.PublicKey, ca.key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: cert}, &testCA{cert: cert, key: key}
}

// The role of a caller can be in its client certificate. The member's services run here on a port
// with TLS.
func TestCertificates(t *testing.T) {
	_, on := withAuth(t)
	m := startLeader(t, on)
	var none *testCA
	_, ca := none.issue(t, pkix.Name{CommonName: "ca"})
	serverCert, _ := ca.issue(t, pkix.Name{CommonName: "m1"})
	roots := x509.NewCertPool()
	roots.AddCert(ca.cert)
	g := m.pipeline.NewServer(m.registerServices, grpc.Creds(credentials.NewTLS(&tls.Config{
		Certificates: []tls.Certificate{serverCert}, ClientAuth: tls.VerifyClientCertIfGiven, ClientCAs: roots, MinVersion: tls.VersionTLS13,
	})))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- g.Serve(l) }()
	defer func() {
		g.Stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	}()

	refused := func(code codes.Code, reason string) refusal { return refusal{Code: code, Reason: reason} }
	for name, c := range map[string]struct {
		subject     *pkix.Name
		status, put refusal
	}{
		"no certificate": {nil, refused(codes.Unauthenticated, "UNAUTHENTICATED"), refused(codes.Unauthenticated, "UNAUTHENTICATED")},
		"no role": {
			&pkix.Name{CommonName: "x", Organization: []string{"Example"}},
			refused(codes.Unauthenticated, "UNAUTHENTICATED"), refused(codes.Unauthenticated, "UNAUTHENTICATED"),
		},
		"reader": {&pkix.Name{CommonName: "x", Organization: []string{"metasrv:reader"}}, refusal{}, refused(codes.PermissionDenied, "PERMISSION_DENIED")},
		"datanode": {
			&pkix.Name{CommonName: "x", Organization: []string{"metasrv:datanode"}, OrganizationalUnit: []string{"node:7"}}, refusal{}, refusal{},
		},
	} {
		t.Run(name, func(t *testing.T) {
			config := &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS13}
			if c.subject != nil {
				cert, _ := ca.issue(t, *c.subject)
				config.Certificates = []tls.Certificate{cert}
			}
			conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(credentials.NewTLS(config)))
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			_, err = metasrvpb.NewClusterClient(conn).Status(timeout(t), &metasrvpb.StatusRequest{})
			wantRefusal(t, err, c.status)
			_, err = metasrvpb.NewStoreClient(conn).Put(timeout(t), &metasrvpb.PutRequest{Key: []byte("k")})
			wantRefusal(t, err, c.put)
		})
	}
}

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/metasrv/metasrv/certs"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// roleEcho responds with the role of its caller.
type roleEcho struct {
	metasrvpb.UnimplementedClusterServer
}

func (roleEcho) Status(ctx context.Context, _ *metasrvpb.StatusRequest) (*metasrvpb.StatusResponse, error) {
	caller, _ := peer.FromContext(ctx)
	return &metasrvpb.StatusResponse{Notices: certs.RolesOf(caller.AuthInfo.(credentials.TLSInfo).State.PeerCertificates[0])}, nil
}

func TestDialWithIssuedSecret(t *testing.T) {
	w := newTLSWorld(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	w.cfg.endpoints = []string{listener.Addr().String()}
	d := dialer{w.cfg, w.kube, t.TempDir()}
	if _, err := d.dial(t.Context()); err == nil || !strings.Contains(err.Error(), "the Secret operator lacks") {
		t.Errorf("with an empty Secret: %v", err)
	}
	w.round()

	member, roots := w.secrets["member"], x509.NewCertPool()
	roots.AppendCertsFromPEM(member.Data[caCertKey])
	cert, err := tls.X509KeyPair(pairOf(member).Cert, pairOf(member).Key)
	must(t, err)
	mutual := &tls.Config{Certificates: []tls.Certificate{cert}, ClientCAs: roots, ClientAuth: tls.RequireAndVerifyClientCert}
	server := grpc.NewServer(grpc.Creds(credentials.NewTLS(mutual)))
	metasrvpb.RegisterClusterServer(server, roleEcho{})
	go server.Serve(listener)
	defer server.Stop()

	api, err := d.dial(t.Context())
	must(t, err)
	defer api.Close()
	response, err := api.Status(t.Context(), &metasrvpb.StatusRequest{})
	if role := strings.Join(response.GetNotices(), ""); role != "operator" {
		t.Errorf("got the role %q, %v", role, err)
	}
}

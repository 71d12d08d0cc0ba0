package client

import (
	"log/slog"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/certs/rpc"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// serveTLS starts a gRPC server that has no services.
func serveTLS(t *testing.T, files certs.Files) (addr string) {
	t.Helper()
	return certstest.Serve(t, grpc.NewServer(grpc.Creds(rpc.Server(certstest.Open(t, files), false, slog.New(slog.DiscardHandler)))))
}

// If only one side has TLS, or if a certificate is missing or wrong, the error says so.
func TestTLS(t *testing.T) {
	ca := certstest.New(t)
	encrypted, plain := serveTLS(t, ca.Member("m1")), startMember(t).addr
	datanode := serveTLS(t, ca.Node("dn", "datanode"))
	alice := ca.Client("alice", "admin")
	for _, test := range []struct {
		name, addr string
		files      TLSFiles
		want       string
	}{
		{"both", encrypted, alice, "unknown service"},
		{"only the member", encrypted, TLSFiles{}, "if the cluster uses TLS, the client needs it too"},
		{"only the client", plain, alice, "the server has no TLS"},
		{"no certificate", encrypted, TLSFiles{TrustedCA: alice.TrustedCA}, "certificate required"},
		{"a datanode in place of a member", datanode, alice, "needs the role member"},
		{"another CA", encrypted, certstest.New(t).Client("alice", "admin"), "unknown authority"},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := dial(t, func(cfg *Config) { cfg.TLS = test.files }, test.addr)
			_, err := c.ClusterOf(test.addr).Status(t.Context(), &metasrvpb.StatusRequest{})
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("%v, want %q", err, test.want)
			}
		})
	}
	if _, err := New(Config{Endpoints: []string{plain}, TLS: TLSFiles{TrustedCA: "missing.crt"}}); err == nil || !strings.Contains(err.Error(), "missing.crt") {
		t.Errorf("a missing file: %v", err)
	}
}

// The error for a member that accepts a connection and then hangs doesn't suggest TLS.
func TestHintAtTLS(t *testing.T) {
	for text, hint := range map[string]bool{
		`connection error: desc = "error reading server preface: EOF"`:                                                                 true,
		`connection error: desc = "error reading server preface: read tcp 127.0.0.1:1->127.0.0.1:2: use of closed network connection"`: false,
	} {
		if got := (Config{}).withTLSHint(status.Error(codes.Unavailable, text)).Error(); strings.HasSuffix(got, tlsHint) != hint {
			t.Errorf("got %s", got)
		}
	}
}

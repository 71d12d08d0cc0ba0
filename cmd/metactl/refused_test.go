package main

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/certs/rpc"
)

// If members run but don't accept the caller, the error says what the caller lacks. It doesn't ask
// whether metasrv runs there.
func TestCallerIsRefused(t *testing.T) {
	ca := certstest.New(t)
	encrypted := certstest.Serve(t, grpc.NewServer(grpc.Creds(rpc.Server(certstest.Open(t, ca.Member("m1")), false, slog.New(slog.DiscardHandler)))))
	checked, _ := startWithAuth(t)
	alice := ca.Client("alice", "admin")
	foreign := certstest.New(t).Client("eve", "admin")
	for _, test := range []struct {
		name, endpoint string
		files          certs.Files
		wants          []string
	}{
		{"no token", checked, certs.Files{}, []string{"needs a token", "--token-file"}},
		{"no certificate", encrypted, certs.Files{TrustedCA: alice.TrustedCA}, []string{"asks for a certificate", "--cert"}},
		{"expired", encrypted, ca.Expired("old", "admin"), []string{"has expired or is not valid yet", "the clocks"}},
		{"foreign", encrypted, certs.Files{TrustedCA: alice.TrustedCA, Cert: foreign.Cert, Key: foreign.Key}, []string{"does not know the CA of --cert"}},
		{"foreign CA", encrypted, foreign, []string{"another CA than --cacert", "METACTL_CACERT"}},
	} {
		for _, command := range [][]string{{"status"}, {"node", "list"}} {
			args := slices.Concat(command, []string{"--endpoints", test.endpoint})
			if test.endpoint == encrypted && command[0] == "node" {
				// The client library tries until the time is up. Then metactl asks for the cause.
				args = append(args, "--timeout", "100ms")
			}
			for flag, file := range map[string]string{"--cacert": test.files.TrustedCA, "--cert": test.files.Cert, "--key": test.files.Key} {
				if file != "" {
					args = append(args, flag, file)
				}
			}
			_, says, code := runApp(t, args...)
			if code != exitFailed || strings.Contains(says, "Is metasrv running there") {
				t.Errorf("%s: %v: exit code %d, says %q", test.name, command, code, says)
			}
			for _, want := range test.wants {
				if !strings.Contains(says, want) {
					t.Errorf("%s: %v says %q, want %q", test.name, command, says, want)
				}
			}
		}
	}
}

// A member can have a certificate that lacks the address at which it is reached.
func TestCertificateForAnotherAddress(t *testing.T) {
	ip, name := &x509.Certificate{IPAddresses: []net.IP{{10, 0, 0, 1}}}, &x509.Certificate{DNSNames: []string{"m1"}}
	many := &x509.Certificate{DNSNames: slices.Repeat([]string{"m1"}, 100), IPAddresses: slices.Repeat([]net.IP{{10, 0, 0, 1}}, 100)}
	for _, host := range []string{"10.0.0.2", "m2"} {
		for _, cert := range []*x509.Certificate{ip, name, many, {Subject: pkix.Name{CommonName: "m2"}}} {
			wrong := cert.VerifyHostname(host)
			err := status.Errorf(codes.Unavailable, "tls: failed to verify certificate: %v", wrong)
			if says := errorReason(err); !strings.Contains(says, "for other addresses") || !strings.Contains(says, "--host") {
				t.Errorf("%v: says %q", wrong, says)
			}
		}
	}
}

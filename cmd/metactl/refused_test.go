package main

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/certs/rpc"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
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
			if code != failure.ExitFailed || strings.Contains(says, "Is metasrv running there") {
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

// Package ctltest runs a group of metactl's commands in a test, against stubs of the gRPC services.
package ctltest

import (
	"net"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/rootcmd"
)

// Command is the constructor of a top-level command, which its methods run in a metactl of its own.
type Command func(*ctl.Env) *cobra.Command

// Run runs a command line that needs no cluster. It returns the output, the error output and the
// exit code.
func (c Command) Run(t *testing.T, args ...string) (out, says string, code int) {
	t.Helper()
	return c.TryAgainst(t, func(*grpc.Server) {}, args...)
}

// RunAgainst runs a command line against a server with the services that register adds. It returns
// the output of the command, which must succeed.
func (c Command) RunAgainst(t *testing.T, register func(*grpc.Server), args ...string) string {
	t.Helper()
	out, says, code := c.TryAgainst(t, register, args...)
	if code != 0 {
		t.Fatalf("%v: exit code %d: %s", args, code, says)
	}
	return out
}

// TryAgainst is like RunAgainst, for a command that may fail.
func (c Command) TryAgainst(t *testing.T, register func(*grpc.Server), args ...string) (out, says string, code int) {
	t.Helper()
	vars := map[string]string{"METACTL_ENDPOINTS": Serve(t, register)}
	var stdout, stderr strings.Builder
	env := NewEnv(ctl.Streams{In: strings.NewReader(""), Out: &stdout, Err: &stderr})
	root := rootcmd.New(env, func(name string) string { return vars[name] }, rootcmd.NewTopic("Commands", c(env)))
	code = rootcmd.Execute(t.Context(), env, root, args)
	return stdout.String(), stderr.String(), code
}

// Serve serves the services that register adds until the test ends, and returns their address.
func Serve(t *testing.T, register func(*grpc.Server)) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	register(server)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	return l.Addr().String()
}

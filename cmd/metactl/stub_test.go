package main

import (
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"
)

// runAgainst runs a command against a server with the services that register adds. It returns the
// output of the command, which must succeed.
func runAgainst(t *testing.T, register func(*grpc.Server), args ...string) string {
	t.Helper()
	code, stdout, stderr := tryAgainst(t, register, args...)
	if code != 0 {
		t.Fatalf("%v: exit code %d: %s", args, code, stderr)
	}
	return stdout
}

// tryAgainst is like runAgainst, for a command that may fail.
func tryAgainst(t *testing.T, register func(*grpc.Server), args ...string) (code int, out, failure string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	register(server)
	go func() { _ = server.Serve(l) }()
	defer server.Stop()
	var stdout, stderr strings.Builder
	app := newTestApp(stdStreams{in: strings.NewReader(""), out: &stdout, err: &stderr})
	code = app.run(t.Context(), append(args, "--endpoints", l.Addr().String()), func(string) string { return "" })
	return code, stdout.String(), stderr.String()
}

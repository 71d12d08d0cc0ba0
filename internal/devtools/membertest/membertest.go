// Package membertest runs a real member inside the process of a test.
package membertest

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/server"
)

const readyTimeout = time.Minute

// Config returns the settings of the member m1 of a new cluster on a simulated network. ip is the
// address of host. The ports for gRPC, raft and HTTP are 1, 2 and 3. The log is discarded.
func Config(t testing.TB, host *memnet.Host, ip string) server.Config {
	cfg := SocketConfig(t)
	cfg.GRPCAddr, cfg.RaftAddr, cfg.HTTPAddr = ip+":1", ip+":2", ip+":3"
	cfg.Network, cfg.Listen = host, host.Listen
	cfg.Insecure = !net.ParseIP(ip).IsLoopback()
	return cfg
}

// SocketConfig is like Config, with free loopback ports for a test that needs real sockets.
func SocketConfig(t testing.TB) server.Config {
	cfg := server.Default()
	cfg.NodeID, cfg.DataDir, cfg.Logger = "m1", t.TempDir(), slog.New(slog.DiscardHandler)
	cfg.GRPCAddr, cfg.RaftAddr, cfg.HTTPAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	return cfg
}

// Open starts a member, and closes it at the end of the test. The test may close it earlier. Use
// Open for a member that isn't ready at once, or that may end with an error.
func Open(t testing.TB, cfg server.Config) *server.Server {
	t.Helper()
	member, err := server.Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = member.Close() })
	return member
}

// Start is like Open, but waits until the member is ready. An error of its Close fails the test.
func Start(t testing.TB, cfg server.Config) *server.Server {
	t.Helper()
	member := Open(t, cfg)
	closeAtEnd(t, member.Close)
	ctx, cancel := context.WithTimeout(t.Context(), readyTimeout)
	defer cancel()
	if err := member.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	return member
}

// Connect returns a client of member, which is closed at the end of the test.
func Connect(t testing.TB, member *server.Server, cfg client.Config) *client.Client {
	t.Helper()
	cfg.Endpoints = []string{member.GRPCAddr()}
	c, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, c.Close)
	return c
}

func closeAtEnd(t testing.TB, closeFunc func() error) {
	t.Cleanup(func() {
		if err := closeFunc(); err != nil {
			t.Error(err)
		}
	})
}

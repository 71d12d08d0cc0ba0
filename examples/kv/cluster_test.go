package main

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/internal/devtools/kitfolders"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/server"
)

// memberAddr and the other addresses are those of the scripts in testdata, in a simulated network.
const memberAddr = "127.0.0.1:11004"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func dialOptions(host *memnet.Host) []grpc.DialOption {
	return []grpc.DialOption{grpc.WithContextDialer(host.Dial), grpc.WithTransportCredentials(insecure.NewCredentials())}
}

func clientConfig(host *memnet.Host) client.Config {
	return client.Config{Endpoints: []string{memberAddr}, DialOptions: dialOptions(host)}
}

func connect(t *testing.T, host *memnet.Host) *replicated.Client {
	db, err := replicated.NewClient(clientConfig(host), dialOptions(host)...)
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	return db
}

func memberConfig(t *testing.T, host *memnet.Host, dir string) server.Config {
	cfg := membertest.Config(t, host, "127.0.0.1")
	cfg.NodeID = "m"
	cfg.DataDir = filepath.Join(dir, "member")
	cfg.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
	cfg.GRPCAddr = memberAddr
	cfg.RaftAddr = "127.0.0.1:11005"
	cfg.HTTPAddr = "127.0.0.1:11006"
	return cfg
}

func startMember(t *testing.T, host *memnet.Host, dir string) {
	membertest.Start(t, memberConfig(t, host, dir))
}

func datanodeConfig(t *testing.T, host *memnet.Host, id metasrv.NodeID) replicated.Config {
	addr := fmt.Sprintf("127.0.0.1:1100%d", id)
	listener, err := host.Listen(addr)
	must(t, err)
	began := time.Now()
	cfg := replicated.Config{Listener: listener, DialOptions: dialOptions(host)}
	cfg.ID = id
	cfg.Addr = addr
	cfg.Keeper = client.NewRegionKeeperWithClock(func() time.Duration { return time.Since(began) })
	cfg.Metasrv = clientConfig(host)
	return cfg
}

// startDatanode runs a datanode until the test ends, and returns its first report.
func startDatanode(t *testing.T, host *memnet.Host, dir string, id metasrv.NodeID) (report string) {
	cfg := datanodeConfig(t, host, id)
	cfg.Dir = filepath.Join(dir, fmt.Sprintf("node%d", id))
	return kitfolders.StartDatanode(t, cfg, func(ctx context.Context, cfg replicated.Config) error {
		return replicated.Run(ctx, cfg, newStore)
	})
}

package server_test

import (
	"context"
	"log/slog"
	"net"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server"
)

// Programs outside this repository use the names in this file. If the file doesn't compile, these
// programs don't either. A name that moves must leave an alias behind, in deprecated.go.

var (
	_ func() []state.Applier                                                         = server.Appliers
	_ func() server.Config                                                           = server.Default
	_ func(string) string                                                            = server.EnvName
	_ func(string) ([]raftfsm.Server, error)                                         = server.ParseInitialCluster
	_ func(*server.Config, func(raftfsm.Found) error) (raftfsm.Found, string, error) = server.Recover //nolint:staticcheck // the former name must keep working
	_ func(*server.Config, string) (raftfsm.Found, error)                            = server.Restore //nolint:staticcheck // the former name must keep working
	_ func(server.Config) (*server.Server, error)                                    = server.Start
	_ func(*server.Config) error                                                     = (*server.Config).Validate

	_ error  = &server.ConfigError{Flag: "grpc-addr", Message: "is wrong"}
	_ member = (*server.Server)(nil)
	_ node   = server.Node(nil)
	// A program may have its own Node, so Node must not get further methods.
	_ server.Node = node(nil)

	_ = server.Config{
		NodeID: "m1", DataDir: "data", GRPCAddr: server.DefaultGRPCAddr, RaftAddr: server.DefaultRaftAddr, HTTPAddr: server.DefaultHTTPAddr,
		PprofAddr: "", AdvertiseGRPCAddr: "", AdvertiseRaftAddr: "",
		InitialCluster: []raftfsm.Server{}, InitialClusterState: raftfsm.ClusterNew, Insecure: false,
		HeartbeatInterval: time.Second, SuspectAfter: time.Second, SuspectPhi: 8, DownAfter: time.Second, RepairAfter: time.Second,
		RegionLease: time.Second, MinFreeDisk: 1, ShutdownTimeout: time.Second, Version: "1", Logger: slog.Default(),
		Listen: func(string) (net.Listener, error) { return nil, nil }, Timing: raftfsm.DefaultTiming(), SessionTTL: time.Second,
		Disk:     func(write func() error) error { return write() },
		LogStore: raftfsm.LogStoreWAL,           //nolint:staticcheck // the former name must keep working
		Log:      raftfsm.DefaultLogRetention(), //nolint:staticcheck // the former name must keep working
		Network:  raftfsm.TCP{},                 //nolint:staticcheck // the former name must keep working
	}
)

// member has the methods of a Server.
type member interface {
	Close() error
	Done() <-chan struct{}
	GRPCAddr() string
	HTTPAddr() string
	Node() server.Node
	RaftAddr() string
	Wait(ctx context.Context) error
	WaitReady(ctx context.Context) error
}

// node has the methods of a Node.
type node interface {
	state.Proposer
	state.Barrier
	state.Viewer
	state.Feed
	server.Membership

	ReadBarrier(ctx context.Context) (state.View, error)
	Age() (time.Duration, bool)
	WaitRevision(ctx context.Context, revision uint64) (state.View, error)
	Glance(use func(state.View))
	Leader() (*storagepb.MemberRecord, bool)
	Leadership() (raftfsm.Leadership, bool)
	Members() []raftfsm.Member
	Status() raftfsm.Status
	Hashes() raftfsm.Hashes
	Shortage() error
	Snapshot() snapshot.Snapshot
	WhileMapped(use func())
	Done() <-chan struct{}
	Err() error
	Close(ctx context.Context) error
}

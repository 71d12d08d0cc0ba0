// Package replicated turns a state machine into a replicated, sharded database. [Run] is the
// datanode, and [Client] is the frontend.
//
// The package keeps a log and a snapshot of each replica on disk. Reads and writes of one region
// are linearizable, and a retried write is applied once. docs/building-a-database.md is the guide.
package replicated

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/conns"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// StateMachine is the data of one replica. Calls of Query and Snapshot may overlap, and all other
// calls run alone. If it is an io.Closer, it is closed when it is discarded.
type StateMachine interface {
	// Apply executes a committed write. It runs on every replica, and again after a restart, so it
	// must be deterministic. An error refuses the write, and must leave the state unchanged. Apply
	// may keep value.
	Apply(key string, value []byte) (result []byte, err error)
	// Query executes a read.
	Query(key string, query []byte) ([]byte, error)
	// Snapshot writes the whole state. The reads and writes of the region may wait meanwhile.
	Snapshot(w io.Writer) error
	// Restore reads a snapshot into an empty state machine.
	Restore(r io.Reader) error
}

// ErrRefused is the error of Client for an error of Apply or Query. It has their message.
var ErrRefused = &metasrv.Error{Kind: metasrv.KindFailedPrecondition, Reason: "REFUSED"}

const (
	// MaxWriteBytes is the largest size of a key and its value together.
	MaxWriteBytes   = 16 << 20
	maxMessageBytes = 4 * MaxWriteBytes
	keepaliveTime   = 10 * time.Second
	// drainTimeout is how long a stopping datanode waits for requests after its handover.
	drainTimeout = 2 * time.Second
	// handshakeTimeout limits the handshake of a connection, for which even Stop would wait.
	handshakeTimeout = 5 * time.Second
)

// Config configures a datanode.
type Config struct {
	datanode.Config
	// ListenAddr replaces Addr as the local address, for a datanode behind a proxy or a NAT.
	ListenAddr string
	// Listener replaces the TCP listener. Run closes it.
	Listener net.Listener
	// ServerOptions and DialOptions apply to the connections of frontends and other datanodes.
	// Without credentials in them, everybody who reaches the port can read and write.
	ServerOptions []grpc.ServerOption
	DialOptions   []grpc.DialOption
	// SnapshotBytes is how much the log grows between snapshots, at least. The default is 4 MiB. It
	// also grows by the size of the last snapshot.
	SnapshotBytes int64
}

// Run runs a datanode. newMachine returns an empty state machine for a replica. When ctx is done,
// Run hands the node's regions over, and returns nil.
//
// The abilities of the node follow from M. For a SchemaMachine or a Splitter, M must not be an
// interface.
func Run[M StateMachine](ctx context.Context, cfg Config, newMachine func(datanode.ReplicaInfo) M) (err error) {
	if err := cfg.Validate(); err != nil {
		return err
	}
	if cfg.Listener == nil {
		if cfg.Listener, err = new(net.ListenConfig).Listen(ctx, "tcp", cmp.Or(cfg.ListenAddr, cfg.Addr)); err != nil {
			return err
		}
	}
	defer cfg.Listener.Close()
	running, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s := &service{snapshotBytes: cmp.Or(cfg.SnapshotBytes, 4<<20), logger: cmp.Or(cfg.Logger, slog.Default()), fail: fail}
	s.newMachine = func(info datanode.ReplicaInfo) StateMachine { return newMachine(info) }
	s.takesSchemas = implements[M, SchemaMachine]()
	cfg.WithoutAbilities |= missingAbilities[M]()
	if cfg.Pinger == nil {
		cfg.Pinger = s
	}
	if s.node, err = datanode.Open(cfg.Config, s.openReplica); err != nil {
		return err
	}
	s.peers = newPool(s.node.Client(), s.node.Self().Cluster, cfg.DialOptions)
	server := grpc.NewServer(append([]grpc.ServerOption{
		grpc.MaxRecvMsgSize(maxMessageBytes), grpc.WaitForHandlers(true), grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: keepaliveTime}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: keepaliveTime / 2}),
	}, cfg.ServerOptions...)...)
	datanodepb.RegisterDatanodeServer(server, s)
	datanodepb.RegisterReplicationServer(server, s)
	var serving sync.WaitGroup
	serving.Go(func() { fail(server.Serve(cfg.Listener)) })

	if err = s.node.Run(running); err == nil && ctx.Err() == nil {
		err = context.Cause(running)
	}
	defer time.AfterFunc(drainTimeout, server.Stop).Stop()
	server.GracefulStop()
	serving.Wait()
	return errors.Join(err, s.node.Close(), s.peers.Close())
}

func newPool(c *client.Client, cluster func() uint64, options []grpc.DialOption) *conns.Pool {
	return conns.New(conns.Config{Cluster: cluster, OnWrongNode: c.ReportWrongNode, Options: append([]grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: keepaliveTime / 2}),
		// Reconnect quickly, because a restarted node may soon lead again.
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 400 * time.Millisecond}, MinConnectTimeout: 2 * time.Second,
		}),
	}, options...)})
}

package cluster

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/conns"
	"github.com/metasrv/metasrv/examples/tsdb/internal/security"
	"github.com/metasrv/metasrv/examples/tsdb/internal/spans"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxMessageBytes limits the requests to datanodes. It leaves headroom above rowsize.Max.
// Responses have no limit, because releases up to 0.4.0 have merged rows of any size.
const maxMessageBytes = 66 << 20

// attemptTimeout is the timeout of a single unary RPC to a datanode. It is short enough to leave
// time for a retry.
const attemptTimeout = 5 * time.Second

// datanodePool is the pool of connections to datanodes.
type datanodePool struct{ *conns.Pool }

// newDatanodePool adds the frontend's dial options to config, and returns the resulting connection
// pool.
func newDatanodePool(nodeTLS *security.Node, config conns.Config) datanodePool {
	config.Options = append(append(nodeTLS.DialOptions(), spans.DialOptions()...),
		grpc.WithNoProxy(),              // ignore HTTPS_PROXY inside the cluster
		grpc.WithDisableServiceConfig(), // skip DNS service config lookups
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32), grpc.MaxCallSendMsgSize(maxMessageBytes)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{
				BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 400 * time.Millisecond,
			},
			MinConnectTimeout: time.Second,
		}),
		// Use keepalive, so that queries to a hung datanode fail rather than block forever.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: attemptTimeout}))
	return datanodePool{conns.New(config)}
}

// datanode returns a gRPC client for the datanode at e.
func (n datanodePool) datanode(e client.Endpoint) (tsdbpb.DatanodeClient, error) {
	conn, err := n.Get(conns.Node{ID: e.NodeID, Addr: e.Addr})
	if err != nil {
		return nil, err
	}
	return tsdbpb.NewDatanodeClient(conn), nil
}

// Ping is conns.Pool.Ping with an error for users.
func (n datanodePool) Ping(ctx context.Context, to *metasrvpb.Peer) error {
	if err := n.Pool.Ping(ctx, to); err != nil {
		return toReadableError(err)
	}
	return nil
}

// isTransient reports whether a retry of the same request may succeed.
func isTransient(err error) bool {
	if errors.Is(err, client.ErrRegionUnavailable) {
		return true
	}
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted, codes.Aborted:
		return true
	}
	return errors.Is(err, context.DeadlineExceeded)
}

// retryDelay returns the retry delay that a datanode asked for, with jitter. It returns 0 if the
// error has no retry delay.
func retryDelay(err error) time.Duration {
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.RetryInfo); ok {
			delay := info.GetRetryDelay().AsDuration()
			return delay/2 + rand.N(delay+1)
		}
	}
	return 0
}

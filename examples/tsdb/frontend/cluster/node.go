package cluster

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client"

	"github.com/metasrv/metasrv/examples/tsdb/internal/conns"
	"github.com/metasrv/metasrv/examples/tsdb/internal/security"
	"github.com/metasrv/metasrv/examples/tsdb/internal/spans"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// maxMessage is the size limit for messages of datanodes, in bytes. It fits the largest possible
// row and some other rows.
const maxMessage = 66 << 20

// attemptTimeout limits one unary call to a datanode, so that there is time for a retry.
const attemptTimeout = 5 * time.Second

// nodes is the pool of connections to datanodes.
type nodes struct{ *conns.Pool }

// newNodes returns a pool with a configuration, to which it adds the dial options.
func newNodes(own *security.Node, config conns.Config) nodes {
	config.Options = append(append(own.DialOptions(), spans.DialOptions()...),
		grpc.WithNoProxy(),              // a proxy in the environment is for external servers
		grpc.WithDisableServiceConfig(), // DNS is used for addresses only
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage), grpc.MaxCallSendMsgSize(maxMessage)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{
				BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second,
			},
			MinConnectTimeout: time.Second,
		}),
		// A datanode that hangs doesn't close its connections. Keepalive ends such a connection,
		// and the queries on it.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: attemptTimeout}))
	return nodes{conns.New(config)}
}

// datanode returns a client of the datanode that has a replica.
func (n nodes) datanode(e client.Endpoint) (tsdbpb.DatanodeClient, error) {
	conn, err := n.Get(conns.Node{ID: e.NodeID, Addr: e.Addr})
	if err != nil {
		return nil, err
	}
	return tsdbpb.NewDatanodeClient(conn), nil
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

package client

import (
	"context"

	"google.golang.org/grpc"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ClusterOf returns a stub for the Cluster service of the member with the gRPC address addr. Its
// calls go to this member only, even if it is not the metasrv leader, and are not retried. Tools
// use it to compare the responses of members.
func (c *Client) ClusterOf(addr string) metasrvpb.ClusterClient {
	return metasrvpb.NewClusterClient(&memberConn{client: c, addr: addr})
}

// memberConn sends calls to one member.
type memberConn struct {
	client *Client
	addr   string
}

// Invoke implements grpc.ClientConnInterface. If ctx has no deadline, the timeout is
// Config.AttemptTimeout.
func (m *memberConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) (err error) {
	ctx, done, err := m.client.beginCall(ctx)
	if err != nil {
		return err
	}
	defer done()
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, m.client.cfg.AttemptTimeout)
		defer cancel()
	}
	cc, release, err := m.client.conns.acquire(m.addr)
	if err != nil {
		return err
	}
	defer release()
	ctx, span := traceAttempt(ctx, method, m.addr)
	defer func() { endSpan(span, err) }()
	if err := cc.Invoke(ctx, method, args, reply, opts...); err != nil {
		return newError(method, m.client.cfg.withTLSHint(err), nil)
	}
	return nil
}

// NewStream implements grpc.ClientConnInterface.
func (m *memberConn) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	return m.client.openStream(ctx, m.addr, desc, method, opts)
}

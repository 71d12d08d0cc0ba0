package relay

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/internal/rpcspec"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Member returns a connection for the rare unary calls of HTTP clients that member m must serve
// itself. Each call dials anew.
func (c *Conn) Member(m *metasrvpb.Member) grpc.ClientConnInterface {
	if m.GetId() == c.member.ID() {
		return c
	}
	return memberConn{c, m}
}

type memberConn struct {
	*Conn
	to *metasrvpb.Member
}

func (c memberConn) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	conn, err := c.leader.dial(c.to.GetGrpcAddr(), func() *storagepb.MemberRecord { return &storagepb.MemberRecord{Id: c.to.GetId()} })
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, revoke := c.tickets.issue(ctx)
	defer revoke()
	call := unaryCall{method, rpcspec.Of(method), request.(proto.Message), response.(proto.Message), options}
	return call.send(ctx, conn, "member "+c.to.GetId())
}

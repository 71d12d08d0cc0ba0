package server

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv/auth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/greptime"
)

// callEmpty sends an empty request to any method, and returns the status of the first response. In
// the GreptimeDB protocol, the status is in the header of the response.
func callEmpty(ctx context.Context, conn *grpc.ClientConn, fullMethod string) *status.Status {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, fullMethod)
	if err != nil {
		return status.Convert(err)
	}
	_ = stream.SendMsg(&emptypb.Empty{}) // RecvMsg returns the reason of a failure
	_ = stream.CloseSend()
	var resp metasrvpb.PutResponse // each response begins with its header
	if err := stream.RecvMsg(&resp); err != nil {
		return status.Convert(err)
	}
	if _, isGreptime := greptime.NativeMethod(fullMethod); !isGreptime {
		return nil
	}
	e := resp.GetHeader().GetError()
	return status.New(codes.Code(e.GetCode()), e.GetErrMsg())
}

// Each registered method refuses a caller without a token, and each role that its row lacks. The
// refusal says what is missing.
func TestEveryMethodRefusesCallersWithoutItsRole(t *testing.T) {
	_, on := withAuth(t)
	m := startLeader(t, on)
	roles := []metasrvpb.Role{auth.Operator, auth.Frontend, auth.Datanode, auth.Reader}
	for _, role := range roles {
		m.createToken(t, auth.NameOf(role), role, 0)
	}
	for service, info := range m.grpc.ActiveServer().GetServiceInfo() {
		for _, method := range info.Methods {
			full := "/" + service + "/" + method.Name
			native, _ := greptime.NativeMethod(full)
			if auth.IsPublicMethod(native) {
				continue
			}
			if s := callEmpty(timeout(t), m.conn, full); s.Code() != codes.Unauthenticated || !strings.Contains(s.Message(), "needs a token") {
				t.Errorf("%s without a token: %v", full, s)
			}
			allowed := auth.AllowedRoles(native)
			for _, role := range roles {
				if allowed.Has(role) {
					continue
				}
				s := callEmpty(with(t, auth.NameOf(role)), m.conn, full)
				if s.Code() != codes.PermissionDenied || !strings.HasSuffix(s.Message(), "needs the role "+allowed.String()) {
					t.Errorf("%s as %s: %v", full, auth.NameOf(role), s)
				}
			}
		}
	}
}

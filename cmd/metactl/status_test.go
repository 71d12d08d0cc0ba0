package main

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Without the list of the members, metactl can't know that all of them work.
func TestStatusWithoutTheListOfMembers(t *testing.T) {
	c := startCluster(t, "healthy", grpc.ChainUnaryInterceptor(
		func(ctx context.Context, req any, call *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			if call.FullMethod == metasrvpb.Cluster_ListMembers_FullMethodName {
				return nil, status.Error(codes.DeadlineExceeded, "too slow")
			}
			return next(ctx, req)
		}))
	defer c.stop()
	c.members[1].stop()
	out, says, code := runApp(t, "status", "--timeout", "1m", "--endpoints", c.members[0].addr)
	if code != failure.ExitDegraded || !strings.Contains(says, "the list of the members could not be read") {
		t.Errorf("exit code %d, prints\n%s\nsays\n%s", code, out, says)
	}
}

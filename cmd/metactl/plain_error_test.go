package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
)

// A member ends while it sends a snapshot. The error says so without gRPC codes.
func TestErrorsHaveNoCodesOfGRPC(t *testing.T) {
	c := startCluster(t, "healthy")
	defer c.stop()
	_, says, code := runApp(t, "snapshot", "save", filepath.Join(t.TempDir(), "s.snap"), "--endpoints", c.members[0].addr+","+c.members[1].addr)
	if code != exitFailed || !strings.Contains(says, "the member is stopping") {
		t.Errorf("exit code %d, says %q", code, says)
	}
	if strings.Contains(says, "rpc error") || strings.Contains(says, "desc =") {
		t.Errorf("says %q", says)
	}
}

// The first member ends while it executes a write, and the second one has forgotten the session. So
// it is unknown whether the write was executed, and the error says so without gRPC codes.
func TestUnknownOutcomeHasNoCodesOfGRPC(t *testing.T) {
	c := startCluster(t, "healthy")
	defer c.stop()
	c.store.afterPut = func(puts int) error {
		if puts > 1 {
			return statusOf(codes.FailedPrecondition, metasrv.ErrSessionExpired.With("session 1 is unknown"))
		}
		c.leads.Store(1)
		c.members[0].stop()
		return nil
	}
	_, says, code := runApp(t, "kv", "put", "a", "b", "--endpoints", c.members[0].addr+","+c.members[1].addr)
	if code != exitFailed || !strings.Contains(says, "may have been executed or not: session 1 is unknown") || strings.Contains(says, "rpc error") {
		t.Errorf("exit code %d, says %q", code, says)
	}
}

func TestErrorsHideProtocolFieldNames(t *testing.T) {
	for _, test := range []struct {
		err  *metasrv.Error
		want string
	}{
		{metasrv.InvalidArgument("raft_addr", "%q is not host:port", "x"), `"x" is not host:port`},
		{metasrv.InvalidArgument("at", "is needed"), "--at is needed"},
		{metasrv.InvalidArgument("cluster_id", "is 5, this is cluster 7"), "cluster id is 5, this is cluster 7"},
		{metasrv.ErrNodeNotFound.With("node 9 is not registered"), "node 9 is not registered"},
	} {
		if got := errorText(test.err); got != test.want {
			t.Errorf("%v: %q, want %q", test.err, got, test.want)
		}
	}
}

func TestWithoutCodes(t *testing.T) {
	refused := status.Error(codes.Unavailable,
		`connection error: desc = "transport: Error while dialing: dial tcp 127.0.0.1:3002: connect: connection refused"`)
	for _, test := range []struct {
		err  error
		want string
	}{
		{errors.New("no space left"), "no space left"},
		{status.Error(codes.Unavailable, "the member is stopping"), "the member is stopping"},
		{fmt.Errorf("clean up: %w", refused), "clean up: dial tcp 127.0.0.1:3002: connect: connection refused"},
		{fmt.Errorf("nothing arrived: %w", context.DeadlineExceeded), "nothing arrived: context deadline exceeded"},
	} {
		if got := stripGRPCBoilerplate(test.err.Error()); got != test.want {
			t.Errorf("%v: %q, want %q", test.err, got, test.want)
		}
	}
}

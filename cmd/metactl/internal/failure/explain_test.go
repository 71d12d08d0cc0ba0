package failure

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/probe"
)

// If the outcome of a request is unknown, the error must still say what went wrong.
func TestUnknownOutcomeSaysWhy(t *testing.T) {
	domain := metasrv.ErrOutcomeUnknown.With("Put may have been executed or not")
	if got := textWithCause(domain, errors.New("message too large")); got != "Put may have been executed or not: message too large" {
		t.Errorf("says %q", got)
	}
	if got := textWithCause(domain, domain); got != domain.Error() {
		t.Errorf("says %q", got)
	}
}

// The advice to run "metasrv dev" doesn't help if a metasrv runs but is slow.
func TestStartIsAdvisedOnlyWhereNothingListens(t *testing.T) {
	for _, test := range []struct {
		name   string
		err    error
		advise bool
	}{
		{"refused", errors.New("dial tcp 127.0.0.1:3002: connect: connection refused"), true},
		{"no response in time", context.DeadlineExceeded, false},
		{"no metasrv", status.Error(codes.Unimplemented, "unknown service"), false},
	} {
		t.Run(test.name, func(t *testing.T) {
			text := string(explainUnreachable([]probe.Result{{Endpoint: ctl.DefaultEndpoint, Err: test.err}}))
			if got := strings.Contains(text, "metasrv dev"); got != test.advise {
				t.Errorf("says %q", text)
			}
		})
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
		if got := StripGRPCBoilerplate(test.err.Error()); got != test.want {
			t.Errorf("%v: %q, want %q", test.err, got, test.want)
		}
	}
}

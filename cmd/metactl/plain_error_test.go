package main

import (
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
)

// A member ends while it sends a snapshot. The error says so without gRPC codes.
func TestErrorsHaveNoCodesOfGRPC(t *testing.T) {
	c := startCluster(t, "healthy")
	defer c.stop()
	_, says, code := runApp(t, "snapshot", "save", filepath.Join(t.TempDir(), "s.snap"), "--endpoints", c.members[0].addr+","+c.members[1].addr)
	if code != failure.ExitFailed || !strings.Contains(says, "the member is stopping") {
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
			return ctltest.StatusOf(codes.FailedPrecondition, metasrv.ErrSessionExpired.With("session 1 is unknown"))
		}
		c.leads.Store(1)
		c.members[0].stop()
		return nil
	}
	_, says, code := runApp(t, "kv", "put", "a", "b", "--endpoints", c.members[0].addr+","+c.members[1].addr)
	if code != failure.ExitFailed || !strings.Contains(says, "may have been executed or not: session 1 is unknown") || strings.Contains(says, "rpc error") {
		t.Errorf("exit code %d, says %q", code, says)
	}
}

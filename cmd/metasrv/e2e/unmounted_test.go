package e2e

import (
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The volume of a member is not mounted, and its command line names no other initial members. The
// member must not bootstrap a second cluster at its address.
func TestMemberWithoutItsVolume(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	m := c.follower()
	c.kill(m)
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	out, err := exec.CommandContext(ctx, binary, "server", "--member-id", m.ID, "--data-dir", filepath.Join(t.TempDir(), "empty"),
		"--grpc-addr", m.GRPC, "--raft-addr", m.Raft, "--http-addr", m.HTTP, "--initial-cluster-state", "new").CombinedOutput()
	if err == nil || ctx.Err() != nil || !strings.Contains(string(out), "metactl member remove "+m.ID) {
		t.Errorf("ended with %v: %s", err, out)
	}
}

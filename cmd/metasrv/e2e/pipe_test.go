package e2e

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A container without a shell has no place for a file, so a snapshot leaves and returns through
// pipes.
func TestSnapshotThroughPipes(t *testing.T) {
	t.Parallel()
	c := newCluster(t, stableLeaderFlag)
	saved, err := c.command("snapshot", "save", "-").Output()
	if err != nil {
		t.Fatal(err)
	}
	restore := func(input []byte) (string, error) {
		cmd := exec.Command(binary, "restore", "-", "--member-id", "r1", "--data-dir", filepath.Join(t.TempDir(), "r1"), "--raft-addr", freeAddrs(t, 1)[0])
		cmd.Stdin = bytes.NewReader(input)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := restore(saved[:len(saved)-1]); err == nil {
		t.Errorf("a snapshot without its end was restored: %s", out)
	}
	if out, err := restore(saved); err != nil || !strings.Contains(out, "restored revision") {
		t.Errorf("%v: %s", err, out)
	}
}

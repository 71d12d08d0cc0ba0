package e2e

import (
	"errors"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// runMetactl runs metactl as a script does, and returns all that it prints.
func (c *cluster) runMetactl(args ...string) (string, error) {
	out, err := c.command(args...).CombinedOutput()
	return string(out), err
}

// status runs metactl status for a caller that tries again. It has the usual timeout, because the
// command may wait it out while the cluster loses its majority.
func (c *cluster) status() (string, error) { return c.runMetactl("status", "--timeout", "5s") }

// The exit code of metactl status tells a script how the cluster is.
func TestExitCodesOfStatus(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	for _, step := range []struct {
		code         int
		healthStatus string
	}{{0, "healthy"}, {3, "degraded"}, {4, "unavailable"}} {
		eventually(t, "the cluster is "+step.healthStatus, func() bool {
			out, err := c.status()
			code := 0
			if failed, is := errors.AsType[*exec.ExitError](err); is {
				code = failed.ExitCode()
			}
			return code == step.code && strings.Contains(out, step.healthStatus)
		})
		if step.code < 4 {
			c.kill(c.members[step.code/3])
		}
	}
}

// A killed member is listed as silent, and not as a follower. A script that removes it is not
// asked.
func TestKilledMemberIsSilent(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	killed := c.follower()
	c.kill(killed)
	silent := regexp.MustCompile(`(?m)^` + killed.ID + ` +voter, silent for \d`)
	eventually(t, "it is listed as silent", func() bool {
		out, err := c.runMetactl("member", "list")
		return err == nil && silent.MatchString(out)
	})
	out, err := c.runMetactl("member", "remove", killed.ID)
	if err != nil || !strings.Contains(out, "If it only restarts, wait for it") || !strings.Contains(out, "removed member "+killed.ID) {
		t.Errorf("removal: %v, says %q", err, out)
	}
}

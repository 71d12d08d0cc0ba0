package raftfsm

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// restartAsSingle restarts member a without its data, so that it bootstraps a cluster alone.
func (c *cluster) restartAsSingle(after time.Duration) {
	c.t.Helper()
	c.stop(0)
	if err := os.RemoveAll(c.folder(0)); err != nil {
		c.t.Fatal(err)
	}
	c.configure = func(i int, cfg *Config) {
		if i == 0 {
			cfg.InitialCluster, cfg.AloneAfter = c.servers[:1], after
		}
	}
}

// If a volume is not mounted, its member must not bootstrap a second cluster beside the others.
func TestLostMemberBootstrapsNoClusterAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		eventually(t, "all know the cluster", func() bool {
			return c.nodes[0].ClusterID() != 0 && c.nodes[1].ClusterID() != 0 && c.nodes[2].ClusterID() != 0
		})
		c.restartAsSingle(time.Minute)
		n := c.start(0)
		eventually(t, "it ends", func() bool { return n.Err() != nil })
		if says := n.Err().Error(); !strings.Contains(says, "has taken part in the cluster") || !strings.Contains(says, "metactl member remove a") {
			t.Errorf("says %q", says)
		}
		if id := n.ClusterID(); id != 0 {
			t.Errorf("it has bootstrapped cluster %d", id)
		}
	})
}

// If the other members start later, nothing can keep the member from bootstrapping a cluster. It
// then reports the problem.
func TestMemberOfTwoClustersSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		eventually(t, "all know the cluster", func() bool {
			return c.nodes[0].ClusterID() != 0 && c.nodes[1].ClusterID() != 0 && c.nodes[2].ClusterID() != 0
		})
		c.stop(1)
		c.stop(2)
		c.restartAsSingle(time.Millisecond)
		n := c.start(0)
		eventually(t, "it has bootstrapped a cluster", func() bool { return n.ClusterID() != 0 })
		if says := n.Status().ClaimedBy; says != "" {
			t.Errorf("while no other member runs it says %q", says)
		}
		c.start(1)
		c.start(2)
		eventually(t, "it says that another cluster lists it", func() bool {
			return strings.Contains(n.Status().ClaimedBy, "Check that "+c.folder(0)+" is the right data folder")
		})
		if err := n.Err(); err != nil {
			t.Errorf("it has failed, and may be in use: %v", err)
		}
	})
}

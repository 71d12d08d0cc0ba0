package raftfsm

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
)

// Members restart while each host name still leads to another member. They say whom they reach.
// When the names are right, they work without a restart.
func TestMembersRestartOnEachOthersAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stale, resolvers := map[string]string{}, make([]*resolver, 3)
		c := newCluster(t, 3, func(c *cluster) {
			c.configure = func(i int, cfg *Config) {
				resolvers[i] = &resolver{Network: cfg.Network, names: map[string]string{}}
				for name, to := range stale {
					resolvers[i].point(name, to)
				}
				cfg.Network = resolvers[i]
			}
		})
		c.leader()
		c.stopAll()
		stale = map[string]string{"a:3003": "b:3003", "b:3003": "c:3003", "c:3003": "a:3003"}
		for i := range c.nodes {
			c.start(i)
		}
		time.Sleep(10 * time.Second)
		if got, want := c.nodes[0].PeerStatus().Strangers, []UnexpectedPeer{{At: c.servers[1], ID: "c"}, {At: c.servers[2], ID: "a"}}; !slices.Equal(got, want) {
			t.Errorf("member a reports %v, want %v", got, want)
		}
		for _, r := range resolvers {
			for name := range stale {
				r.point(name, "")
			}
		}
		_, leader := c.leader()
		mustPut(t, leader, "after")
		for _, n := range c.nodes {
			eventually(t, "member "+n.cfg.MemberID+" reads, and reports no stranger", func() bool {
				_, err := n.ReadBarrier(within(t, time.Second))
				return err == nil && len(n.PeerStatus().Strangers) == 0
			})
		}
		eventually(t, "the metasrv leader has the reports of both followers", func() bool {
			return len(slices.DeleteFunc(leader.Members(), func(m Member) bool { return m.Report == nil })) == 2
		})
	})
}

// A member of another cluster with the same member id is not taken for the member.
func TestMemberOfAnotherClusterIsAStranger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.leader()
		c.stop(2)
		cfg := c.config(2)
		cfg.DataDir, cfg.InitialCluster = disktest.MemoryDir(t), c.servers[2:]
		other, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		c.nodes = append(c.nodes, other)
		eventually(t, "member a reports the other cluster", func() bool {
			id := other.Status().ClusterID
			return id != 0 && slices.Equal(c.nodes[0].PeerStatus().Strangers, []UnexpectedPeer{{At: c.servers[2], ID: "c", Cluster: id}})
		})
	})
}

// clone returns the configuration of a copy of the only member of a cluster, at another address.
func (c *cluster) clone() Config {
	c.leader()
	c.stop(0)
	cfg := c.config(0)
	cfg.DataDir, cfg.RaftAddr, cfg.Member.RaftAddr = disktest.MemoryDir(c.t), "clone:3003", "clone:3003"
	cfg.Network, cfg.InitialCluster = c.net.Host(cfg.RaftAddr), nil
	if err := os.CopyFS(cfg.DataDir, os.DirFS(c.folder(0))); err != nil {
		c.t.Fatal(err)
	}
	return cfg
}

func TestCopyOfARunningMemberDoesNotStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		cfg := c.clone()
		original := c.start(0)
		if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), "already runs at a:3003") {
			t.Fatalf("the copy was started with the error %v", err)
		}
		c.leader()
		if mustPut(t, original, "after"); original.Status().Twin != "" {
			t.Error("the original reports a copy that has never run")
		}
	})
}

// A copy that starts first looks like a member that has moved.
func TestOriginalAndCopyReportEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		clone, err := Open(c.clone())
		if err != nil {
			t.Fatal(err)
		}
		c.nodes, c.servers = append(c.nodes, clone), append(c.servers, Server{ID: "clone"})
		c.leader()
		original := c.start(0)
		eventually(t, "both report the other", func() bool { return original.Status().Twin == "clone:3003" && clone.Status().Twin == "a:3003" })
		c.stop(1)
		if time.Sleep(duplicateReportTTL); original.Status().Twin != "" {
			t.Error("the original still reports a copy that has stopped")
		}
	})
}

// A voter that has lost its data responds, but never votes. So it doesn't count towards a majority.
func TestMembersWithoutTheirDataCountAsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.leader()
		time.Sleep(time.Second)
		c.stop(1)
		c.stop(2)
		c.configure = func(_ int, cfg *Config) {
			cfg.DataDir, cfg.InitialClusterState = disktest.MemoryDir(t), ClusterExisting
		}
		c.start(1)
		c.start(2)
		time.Sleep(3 * removalCheckInterval)
		if got := c.nodes[0].PeerStatus().SilentSince; len(got) != 2 {
			t.Errorf("the silent members are %v, want b and c", got)
		}
	})
}

func TestSilentMembersAreKnownWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.leader()
		time.Sleep(time.Second)
		c.stop(1)
		c.stop(2)
		silent := func() map[string]time.Time { return c.nodes[0].PeerStatus().SilentSince }
		eventually(t, "b and c are silent", func() bool { return len(silent()) == 2 })
		since := silent()["c"]
		c.start(1)
		eventually(t, "only c is silent, since the same time", func() bool { return len(silent()) == 1 && silent()["c"].Equal(since) })
	})
}

package raftfsm

import (
	"context"
	"testing"
	"time"

	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/memnet"
)

// Fixture exports cluster to the tests of package offline. That package imports raftfsm, so its
// tests are in the external package raftfsm_test.
type Fixture = cluster

var (
	Eventually = eventually
	Get        = get
	Key        = key
	Within     = within
)

// NewFixture returns a cluster whose members don't run yet. Their data folders are in dir.
func NewFixture(t *testing.T, dir string, kind logstore.Kind, ids ...string) *Fixture {
	c := prepareCluster(t, len(ids))
	c.dir = dir
	c.configure = func(_ int, cfg *Config) { cfg.LogStore = kind }
	for i, id := range ids {
		c.servers[i] = Server{ID: id, RaftAddr: id + ":3003"}
	}
	return c
}

func (c *cluster) Config(i int) Config           { return c.config(i) }
func (c *cluster) Folder(i int) string           { return c.folder(i) }
func (c *cluster) Host(addr string) *memnet.Host { return c.net.Host(addr) }
func (c *cluster) Join(id string) int            { return c.join(id) }
func (c *cluster) Leader() (int, *Node)          { return c.leader() }
func (c *cluster) Node(i int) *Node              { return c.nodes[i] }
func (c *cluster) Servers() []Server             { return c.servers }
func (c *cluster) Start(i int) *Node             { return c.start(i) }
func (c *cluster) Stop(i int)                    { c.stop(i) }

// Discard closes a member that has ended with an error.
func (c *cluster) Discard(i int) {
	_ = c.nodes[i].Close(context.Background())
	c.nodes[i] = nil
}

// Put writes the value v. It tries again if the metasrv leader changes.
func (c *cluster) Put(key string) {
	c.t.Helper()
	eventually(c.t, "key "+key+" is written", func() bool {
		_, leader := c.leader()
		_, err := put(within(c.t, time.Minute), leader, key, "v")
		return err == nil
	})
}

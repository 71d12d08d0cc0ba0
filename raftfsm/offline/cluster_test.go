package offline

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/metasrv/metasrv/internal/devtools/testwait"
	"github.com/metasrv/metasrv/kv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/raftfsm/state"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// cluster is a cluster of members in one process. They have real files and a simulated network.
type cluster struct {
	t       *testing.T
	net     memnet.Net
	kind    logstore.Kind
	dir     string
	servers []raftfsm.Server
	// nodes has nil for a stopped member.
	nodes []*raftfsm.Node
	// initialMembers is the number of servers that bootstrap the cluster. The others join it.
	initialMembers int
}

// newCluster starts members a, b, c, ….
func newCluster(t *testing.T, size int, kind logstore.Kind) *cluster {
	c := prepareCluster(t, t.TempDir(), kind, []string{"a", "b", "c"}[:size]...)
	for i := range c.nodes {
		c.start(i)
	}
	return c
}

// prepareCluster returns a cluster whose members don't run yet. Their data folders are in dir.
func prepareCluster(t *testing.T, dir string, kind logstore.Kind, ids ...string) *cluster {
	c := &cluster{t: t, dir: dir, kind: kind, initialMembers: len(ids), nodes: make([]*raftfsm.Node, len(ids))}
	for _, id := range ids {
		c.servers = append(c.servers, raftfsm.Server{ID: id, RaftAddr: id + ":3003"})
	}
	t.Cleanup(func() {
		for i := range c.nodes {
			c.stop(i)
		}
	})
	return c
}

func (c *cluster) folder(i int) string { return filepath.Join(c.dir, c.servers[i].ID) }

func (c *cluster) config(i int) raftfsm.Config {
	s, does := c.servers[i], raftfsm.ClusterNew
	if i >= c.initialMembers {
		does = raftfsm.ClusterExisting
	}
	return raftfsm.Config{
		MemberID: s.ID, DataDir: c.folder(i), RaftAddr: s.RaftAddr, LogStore: c.kind,
		Member:         &storagepb.MemberRecord{RaftAddr: s.RaftAddr, GrpcAddr: s.ID + ":3002"},
		InitialCluster: c.servers[:c.initialMembers], InitialClusterState: does,
		Appliers: []state.Applier{kv.NewApplier()},
		Network:  c.net.Host(s.RaftAddr),
		Logger:   slog.New(slog.DiscardHandler),
		Timing:   raftfsm.DefaultTiming(),
	}
}

func (c *cluster) start(i int) *raftfsm.Node {
	c.t.Helper()
	node, err := raftfsm.Open(c.config(i))
	if err != nil {
		c.t.Fatalf("start member %s: %v", c.servers[i].ID, err)
	}
	c.nodes[i] = node
	return node
}

// join starts a member that has not been added to the cluster yet, and returns its number.
func (c *cluster) join(id string) int {
	c.t.Helper()
	c.servers = append(c.servers, raftfsm.Server{ID: id, RaftAddr: id + ":3003"})
	c.nodes = append(c.nodes, nil)
	c.start(len(c.nodes) - 1)
	return len(c.nodes) - 1
}

// stop ends a member without handing over its leadership.
func (c *cluster) stop(i int) {
	c.t.Helper()
	if c.nodes[i] == nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := c.nodes[i].Close(ctx); err != nil {
		c.t.Errorf("close member %s: %v", c.servers[i].ID, err)
	}
	c.nodes[i] = nil
}

// leader waits for a metasrv leader among the running members.
func (c *cluster) leader() (at int, leader *raftfsm.Node) {
	c.t.Helper()
	eventually(c.t, "there is a metasrv leader", func() bool {
		for i, n := range c.nodes {
			if n == nil {
				continue
			}
			if _, leads := n.Leadership(); leads {
				at, leader = i, n
				return true
			}
		}
		return false
	})
	return at, leader
}

// put writes the value v. It tries again if the metasrv leader changes.
func (c *cluster) put(key string) {
	c.t.Helper()
	eventually(c.t, "key "+key+" is written", func() bool {
		_, leader := c.leader()
		_, err := leader.Propose(within(c.t, time.Minute), state.Proposal{
			Kind:    storagepb.CommandKind_COMMAND_KIND_PUT,
			Payload: &storagepb.Put{Key: []byte(key), Value: []byte("v")},
		})
		return err == nil
	})
}

var eventually = testwait.Poller{Timeout: 30 * time.Second, Interval: 10 * time.Millisecond}.Until

func get(v state.View, key string) string {
	pair, err := kv.Get(v, []byte(key))
	switch {
	case err != nil:
		return err.Error()
	case pair == nil:
		return "<absent>"
	}
	return string(pair.Value)
}

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func key(i int) string { return fmt.Sprintf("k%05d", i) }

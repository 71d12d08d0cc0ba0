package raftfsm

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/testwait"
	"github.com/metasrv/metasrv/kv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// cluster is a cluster of members in one process. They have real files and a simulated network.
// Tests run a cluster in simulated time, where a busy machine deposes no leader.
type cluster struct {
	t       *testing.T
	net     memnet.Net
	servers []Server
	dir     string
	// mu is held while nodes changes, because other goroutines look for the metasrv leader
	// meanwhile.
	mu     sync.Mutex
	nodes  []*Node
	timing Timing
	log    logstore.Retention
	// configure, if not nil, changes the configuration of a member.
	configure func(i int, c *Config)
	// initialMembers is the number of servers that bootstrap the cluster. The others join it.
	initialMembers int
}

// newCluster starts members a, b, c, ….
func newCluster(t *testing.T, size int, options ...func(*cluster)) *cluster {
	c := prepareCluster(t, size, options...)
	for i := range size {
		c.start(i)
	}
	return c
}

// prepareCluster is like newCluster, but starts no member.
func prepareCluster(t *testing.T, size int, options ...func(*cluster)) *cluster {
	c := &cluster{t: t, dir: disktest.MemoryDir(t), nodes: make([]*Node, size), initialMembers: size, timing: DefaultTiming()}
	for i := range size {
		id := string(rune('a' + i))
		c.servers = append(c.servers, Server{ID: id, RaftAddr: id + ":3003"})
	}
	for _, option := range options {
		option(c)
	}
	t.Cleanup(func() {
		for i := range c.nodes {
			c.stop(i)
		}
	})
	return c
}

func (c *cluster) folder(i int) string { return filepath.Join(c.dir, c.servers[i].ID) }

func (c *cluster) start(i int) *Node {
	c.t.Helper()
	node, err := Open(c.config(i))
	if err != nil {
		c.t.Fatalf("start member %s: %v", c.servers[i].ID, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes[i] = node
	return node
}

func (c *cluster) config(i int) Config {
	s := c.servers[i]
	cfg := Config{
		MemberID: s.ID, DataDir: c.folder(i), RaftAddr: s.RaftAddr,
		Member:         &storagepb.MemberRecord{RaftAddr: s.RaftAddr, GrpcAddr: s.ID + ":3002"},
		InitialCluster: c.servers[:c.initialMembers], InitialClusterState: c.clusterState(i),
		Appliers: []state.Applier{kv.NewApplier()},
		Network:  c.net.Host(s.RaftAddr),
		Logger:   testLogger(),
		Timing:   c.timing,
		Log:      c.log,
	}
	if c.configure != nil {
		c.configure(i, &cfg)
	}
	return cfg
}

func (c *cluster) clusterState(i int) ClusterState {
	if i < c.initialMembers {
		return ClusterNew
	}
	return ClusterExisting
}

// join starts a member that has not been added to the cluster yet, and returns its number.
func (c *cluster) join(id string) int {
	c.t.Helper()
	c.servers = append(c.servers, Server{ID: id, RaftAddr: id + ":3003"})
	c.mu.Lock()
	c.nodes = append(c.nodes, nil)
	c.mu.Unlock()
	c.start(len(c.nodes) - 1)
	return len(c.nodes) - 1
}

func testLogger() *slog.Logger {
	if os.Getenv("METASRV_TEST_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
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
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes[i] = nil
}

// running returns the nodes of all members. The node of a stopped member is nil.
func (c *cluster) running() []*Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.nodes)
}

// leader waits for a metasrv leader among the running members.
func (c *cluster) leader() (int, *Node) {
	c.t.Helper()
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		for i, n := range c.running() {
			if n == nil {
				continue
			}
			if _, ok := n.Leadership(); ok {
				return i, n
			}
		}
	}
	c.t.Fatal("no metasrv leader within 30 s")
	return 0, nil
}

var eventually = testwait.Poller{Timeout: 30 * time.Second, Interval: 10 * time.Millisecond}.Until

func put(ctx context.Context, n state.Proposer, key, value string) (state.Result, error) {
	return n.Propose(ctx, putProposal(key, value))
}

func putProposal(key, value string) state.Proposal {
	return state.Proposal{
		Kind:    storagepb.CommandKind_COMMAND_KIND_PUT,
		Payload: &storagepb.Put{Key: []byte(key), Value: []byte(value)},
	}
}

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

func contentOf(v state.View) map[string]string {
	all := map[string]string{}
	for key, value := range v.Ascend("", "") {
		all[key] = string(value)
	}
	return all
}

package replicatedtest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/ports"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// node is a datanode. It keeps its address and its folder across restarts.
type node struct {
	addr, dir string
	// process is nil after Stop or Kill.
	process *process
}

// process is one run of a Program.
type process struct {
	program Program
	started time.Time
	network *network
	stop    context.CancelFunc
	// err is the result of the program, and is set before done is closed.
	err  error
	done chan struct{}
}

// Start starts datanodes with program, and waits for their first reports. A new id adds a datanode.
// A datanode that was stopped or killed has its files again.
func (c *Cluster) Start(program Program, ids ...metasrv.NodeID) {
	c.t.Helper()
	c.checkNamed("start", ids)
	began := time.Now()
	for _, id := range ids {
		c.must(fmt.Sprint("start datanode ", id), c.start(program, id))
	}
	for _, id := range ids {
		c.await(fmt.Sprint("start datanode ", id), func(ctx context.Context) error { return c.checkReported(ctx, id, began) })
	}
}

func (c *Cluster) start(program Program, id metasrv.NodeID) error {
	if program.build == "" {
		return errors.New("the program needs the name of its build, as the first argument of Machine, Engine or Shared")
	}
	n, err := c.findOrAddNode(id)
	if err != nil {
		return err
	}
	if n.process != nil {
		return errors.New("it is running: call Stop or Kill first")
	}
	var store shared.Store
	if program.isShared {
		if store, err = shared.OpenFolder(filepath.Join(c.dir, "store")); err != nil {
			return err
		}
	}
	listener, err := new(net.ListenConfig).Listen(context.Background(), "tcp", n.addr)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	p := &process{program: program, started: time.Now(), network: &network{Listener: listener}, stop: stop, done: make(chan struct{})}
	n.process = p
	cfg := c.nodeConfig(id, n)
	go func() {
		defer close(p.done)
		defer p.network.cut()
		p.err = program.run(ctx, cfg, remoteStore{store, p.network})
	}()
	return nil
}

func (c *Cluster) findOrAddNode(id metasrv.NodeID) (*node, error) {
	if c.nodes[id] == nil {
		addrs, err := ports.ReserveAddrs(1)
		if err != nil {
			return nil, err
		}
		c.nodes[id] = &node{addr: addrs[0], dir: filepath.Join(c.dir, fmt.Sprint("datanode-", id))}
	}
	return c.nodes[id], nil
}

func (c *Cluster) nodeConfig(id metasrv.NodeID, n *node) replicated.Config {
	dialer := grpc.WithContextDialer(n.process.network.dial)
	cfg := replicated.Config{Listener: n.process.network, DialOptions: []grpc.DialOption{dialer}}
	cfg.ID = id
	cfg.Dir = n.dir
	cfg.Addr = n.addr
	cfg.Build = n.process.program.build
	cfg.Interval = heartbeatInterval
	cfg.Logger = c.logger.With("process", fmt.Sprint("datanode-", id))
	cfg.Metasrv.Endpoints = []string{c.MetasrvAddr}
	cfg.Metasrv.DialOptions = []grpc.DialOption{dialer, grpc.WithTransportCredentials(insecure.NewCredentials())}
	for _, change := range n.process.program.changes {
		change(&cfg)
	}
	return cfg
}

// checkReported returns nil if the current process of a datanode has registered, and has sent a
// further heartbeat after since. Until then, metasrv may show a report of the previous process.
func (c *Cluster) checkReported(ctx context.Context, id metasrv.NodeID, since time.Time) error {
	asked := time.Now().UnixMilli()
	resp, err := c.admin().GetNode(ctx, &metasrvpb.GetNodeRequest{NodeId: uint64(id)})
	if err != nil {
		return err
	}
	registered := resp.GetNode().GetRegisteredAtMs()
	age := int64(resp.GetNode().GetLastHeartbeatAgeMs())
	if registered < c.nodes[id].process.started.UnixMilli() || age == 0 || asked-age <= max(registered, since.UnixMilli()) {
		return fmt.Errorf("metasrv has no heartbeat from datanode %d", id)
	}
	return nil
}

// Stop stops datanodes at the same time, as SIGTERM does. They hand their regions over, and save
// their states.
func (c *Cluster) Stop(ids ...metasrv.NodeID) {
	c.t.Helper()
	c.checkNamed("stop", ids)
	c.end("stop", ids, func(p *process) { p.stop() })
}

// Kill ends datanodes at the same time, as a crash does. It first cuts them off from all other
// processes and from the shared store, so they hand nothing over. The kit saves no state, but it
// calls the Close methods of the program. No written file loses data, even if it was not synced.
func (c *Cluster) Kill(ids ...metasrv.NodeID) {
	c.t.Helper()
	c.checkNamed("kill", ids)
	c.end("kill", ids, (*process).kill)
}

func (p *process) kill() { p.network.cut() }

// checkNamed ends the test if a call names no datanode. It would otherwise pass without its step.
func (c *Cluster) checkNamed(verb string, ids []metasrv.NodeID) {
	c.t.Helper()
	if len(ids) == 0 {
		c.must(verb+" datanodes", errors.New("the call names none: add their ids, such as 1, 2, 3"))
	}
}

// end calls signal for the process of each datanode, and waits until all have ended.
func (c *Cluster) end(verb string, ids []metasrv.NodeID, signal func(*process)) {
	c.t.Helper()
	for _, id := range ids {
		if !slices.Contains(c.runningNodes(), id) {
			c.must(fmt.Sprint(verb, " datanode ", id), errors.New("it is not running"))
		}
	}
	for _, id := range ids {
		c.logger.Info("the test ends a datanode", "node_id", id, "how", verb)
		signal(c.nodes[id].process)
	}
	for _, id := range ids {
		p := c.nodes[id].process
		c.do(fmt.Sprint(verb, " datanode ", id), func(ctx context.Context) error {
			select {
			case <-p.done:
				return nil
			case <-ctx.Done():
				return errors.New("it doesn't end: a call of the state machine or the engine may hang")
			}
		})
		p.stop()
		c.nodes[id].process = nil
		if p.err != nil && !errors.Is(p.err, net.ErrClosed) {
			c.t.Errorf("replicatedtest: datanode %d has failed: %v", id, p.err)
		}
	}
}

// Restart stops one datanode after the other, starts it with program, and calls AwaitInSync. With
// another program, that is a rolling upgrade or a rollback.
func (c *Cluster) Restart(program Program, ids ...metasrv.NodeID) {
	c.t.Helper()
	c.checkNamed("restart", ids)
	for _, id := range ids {
		c.Stop(id)
		c.Start(program, id)
		c.AwaitInSync()
	}
}

// EmptyDisk deletes the files of a datanode that was stopped or killed.
func (c *Cluster) EmptyDisk(id metasrv.NodeID) {
	c.t.Helper()
	action := fmt.Sprint("empty the disk of datanode ", id)
	if c.nodes[id] == nil || c.nodes[id].process != nil {
		c.must(action, errors.New("it must have been stopped or killed"))
	}
	c.must(action, os.RemoveAll(c.nodes[id].dir))
}

// runningNodes returns the datanodes that the test has started and not ended, in order.
func (c *Cluster) runningNodes() []metasrv.NodeID {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.nodes)), func(id metasrv.NodeID) bool { return c.nodes[id].process == nil })
}

// checkRunning returns an error if a datanode has ended by itself.
func (c *Cluster) checkRunning() error {
	for _, id := range c.runningNodes() {
		p := c.nodes[id].process
		select {
		case <-p.done:
			return fmt.Errorf("datanode %d has ended: %w", id, p.err)
		default:
		}
	}
	return nil
}

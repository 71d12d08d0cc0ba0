package regionsim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	kit "github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
	"github.com/metasrv/metasrv/internal/objectlog"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
)

// firstSharedNode is the id of the first datanode with a shared store.
const firstSharedNode = 101

var errStoreDown = errors.New("the store refuses connections")

// sharedNode is a machine without a disk. Its processes are real: the kit for shared stores, and an
// engine on the real object log. c.mu guards it.
type sharedNode struct {
	c     *cluster
	id    uint64
	store *storetest.Memory
	// gate holds calls to the store. They may take effect after the end of their process.
	gate    storetest.Gate
	process *sharedProcess
	// asleep is closed when the process continues after a pause.
	asleep chan struct{}
	// silentSince is when the node last stopped reaching metasrv, or zero.
	silentSince time.Time
	// storeDown makes the calls to the store fail. busy is as in datanode.
	storeDown, busy bool
	// openDelay and openErr affect each opening of a region.
	openDelay time.Duration
	openErr   error
	// build is the build of the next process. needs, if set, is why it can't open regions.
	build   string
	needs   *metasrvpb.BlockedReplica
	program program
	// tasks, if set, replaces the results of the tasks of ABILITY_PRELOAD.
	tasks taskScript
}

// sharedProcess is one process of a sharedNode. It implements shared.Engine and shared.Creator.
type sharedProcess struct {
	n      *sharedNode
	host   *memnet.Host
	store  shared.Store
	keeper *client.RegionKeeper
	// node is nil until the process has tested its store.
	node *shared.Node[*openRegion]
	// stop begins an orderly stop. ended is closed at the end of the process.
	stop   context.CancelFunc
	ended  chan struct{}
	killed bool
	// blocked has the latest opening of each region that has failed because of sharedNode.needs.
	blocked map[metasrv.RegionID]*metasrvpb.BlockedReplica
}

// addSharedNode starts a datanode of store.
func (c *cluster) addSharedNode(store *storetest.Memory) *sharedNode {
	c.mu.Lock()
	n := &sharedNode{c: c, id: uint64(firstSharedNode + len(c.shared.nodes)), store: store}
	c.shared.nodes = append(c.shared.nodes, n)
	c.mu.Unlock()
	n.start()
	return n
}

func (n *sharedNode) ip() string { return fmt.Sprint("10.0.3.", n.id) }

func (n *sharedNode) start() {
	c := n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if n.process != nil {
		return
	}
	slowClock := func() time.Duration { return time.Since(c.began) * 97 / 100 }
	p := &sharedProcess{n: n, host: c.net.Host(n.ip()), keeper: client.NewRegionKeeperWithClock(slowClock), ended: make(chan struct{})}
	p.store = storetest.Intercept(n.store, p.intercept)
	cfg := shared.Config{Store: p.store, Config: kit.Config{ID: metasrv.NodeID(n.id), Metasrv: c.clientConfig(p.host), Logger: logger()}}
	cfg.Metasrv.DialOptions = append(cfg.Metasrv.DialOptions, grpc.WithTransportCredentials(c.pki.credentials("datanode")), grpc.WithStreamInterceptor(openAtOnce))
	cfg.Metasrv.DialOptions = append(cfg.Metasrv.DialOptions, grpc.WithChainStreamInterceptor(p.reportBlocked, p.scriptTasks))
	cfg.Build = n.build
	cfg.Addr, cfg.Keeper, cfg.Labels = n.ip()+":1", p.keeper, map[string]string{"side": fmt.Sprint(n.id % 2), "zone": string(rune('a' + n.id%3))}
	cfg.DataVersions = n.program.versions
	cfg.Capacity = &metasrvpb.Capacity{RcusPerSecond: 100, WcusPerSecond: 100, CcusPerSecond: 1000}
	cfg.FillNodeStat = func(_ context.Context, stat *metasrvpb.NodeStat) {
		stat.CpuUsage, stat.Load, stat.MemoryUsedBytes = 0, 0, 0
	}
	var ctx context.Context
	ctx, p.stop = context.WithCancel(c.ctx)
	n.process, n.silentSince = p, time.Time{}
	c.work.Go(func() { p.run(ctx, cfg) })
}

// openAtOnce ends the transparent retries of a stream, as datanode.tap does.
func openAtOnce(
	ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, streamer grpc.Streamer, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := streamer(ctx, desc, cc, method, opts...)
	if err == nil {
		_ = stream.Context()
	}
	return stream, err
}

// run runs the process. If it fails, a supervisor starts another one.
func (p *sharedProcess) run(ctx context.Context, cfg shared.Config) {
	c := p.n.c
	node, err := shared.NewNode(ctx, cfg, p)
	if err == nil {
		c.locked(func() { p.node = node })
		err = errors.Join(node.Run(ctx), node.Close())
	}
	close(p.ended)
	if ctx.Err() == nil && !errors.Is(err, metasrv.ErrNodeRemoved) && c.pause(time.Second) {
		c.note("node %d has ended: %v", p.n.id, err)
		if p.n.forget(p) {
			p.n.start()
		}
	}
}

// forget records the end of p. It returns false if p was not the node's process.
func (n *sharedNode) forget(p *sharedProcess) (was bool) {
	n.c.locked(func() {
		if was = p != nil && n.process == p; was {
			n.process, n.silentSince, p.killed = nil, time.Now(), true
		}
	})
	return was
}

func (n *sharedNode) current() (p *sharedProcess) {
	n.c.locked(func() { p = n.process })
	return p
}

// kill ends the process like kill -9. Its goroutines end later, but reach nothing any more.
func (n *sharedNode) kill() {
	if p := n.current(); n.forget(p) {
		n.c.net.Crash(p.host)
		p.stop()
	}
}

// terminate ends the process like SIGTERM.
func (n *sharedNode) terminate() {
	if p := n.current(); p != nil {
		p.stop()
		<-p.ended
		n.forget(p)
	}
}

// cutOff blocks or unblocks the messages between the node and metasrv.
func (n *sharedNode) cutOff(cut bool) {
	change, since := n.c.net.Release, time.Time{}
	if cut {
		change, since = n.c.net.Hold, time.Now()
	}
	n.c.locked(func() { n.silentSince = since })
	for _, member := range endpoints {
		change(n.ip(), member)
		change(member, n.ip())
	}
}

// sleep pauses the process like SIGSTOP, until wake is called.
func (n *sharedNode) sleep() (wake func()) {
	asleep := make(chan struct{})
	n.c.locked(func() { n.asleep = asleep })
	n.cutOff(true)
	return func() {
		n.c.locked(func() { n.asleep = nil })
		close(asleep)
		n.cutOff(false)
	}
}

// mayDelete marks the context of a garbage collection.
type mayDelete struct{}

// intercept applies the faults of the node to a call, and checks that it may delete.
func (p *sharedProcess) intercept(ctx context.Context, call storetest.Call) error {
	c := p.n.c
	var asleep chan struct{}
	if c.locked(func() { asleep = p.n.asleep }); asleep != nil {
		select {
		case <-asleep:
		case <-c.ctx.Done():
		}
	}
	var fails bool
	if c.locked(func() { fails = p.killed || p.n.storeDown }); !sleep.For(ctx, c.latency) || fails {
		return errStoreDown
	}
	if call.Op == storetest.Delete && ctx.Value(mayDelete{}) == nil && !strings.HasPrefix(call.Key, "probes/") {
		c.checkPurge(p.n, call.Key)
	}
	return p.n.gate.Intercept(ctx, call)
}

// openRegion is one opening of a region. Its state is the list of the ids of its writes.
type openRegion struct {
	info shared.RegionInfo
	log  *objectlog.Log
	// turn is held during a write.
	turn        chan struct{}
	writes      []byte
	checkpoints sync.WaitGroup
	ctx         context.Context
}

func (p *sharedProcess) logConfig(info shared.RegionInfo) objectlog.Config {
	return objectlog.Config{Store: p.store, Prefix: info.Prefix, MinLogBytes: 1 << 20} // 16 writes
}

func (p *sharedProcess) Create(ctx context.Context, info shared.RegionInfo) error {
	return objectlog.Create(ctx, p.logConfig(info), func(io.Writer) error { return nil })
}

func (p *sharedProcess) Open(ctx context.Context, info shared.RegionInfo) (_ *openRegion, err error) {
	if err := p.checkBlocked(info); err != nil {
		return nil, err
	}
	var delay time.Duration
	if p.n.c.locked(func() { delay, err = p.n.openDelay, p.n.openErr }); !sleep.For(ctx, delay) || err != nil {
		return nil, errors.Join(err, ctx.Err())
	}
	r := &openRegion{info: info, turn: make(chan struct{}, 1), ctx: context.WithValue(ctx, mayDelete{}, true)}
	r.log, err = objectlog.Open(ctx, p.logConfig(info), info.Epoch, objectlog.Replay{
		Restore: func(snapshot io.Reader) (err error) {
			r.writes, err = io.ReadAll(snapshot)
			return err
		},
		Apply: func(batch []byte) error {
			r.writes = append(r.writes, batch...)
			return nil
		},
	})
	p.n.c.checkOpening(p.n, info, slices.Clone(r.writes), err)
	return r, err
}

func (p *sharedProcess) Close(_ context.Context, r *openRegion) error {
	r.checkpoints.Wait()
	return nil
}

func (p *sharedProcess) Purge(context.Context, shared.TableInfo) error { return nil }

// write stores a write. The region's model counts it as acknowledged as soon as the log does, so
// that the checks don't depend on the lease.
func (r *openRegion) write(ctx context.Context, g *sharedRegion, id uint64) (int, error) {
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	batch := binary.BigEndian.AppendUint64(nil, id)
	if err := r.log.Append(r.ctx, batch); err != nil {
		r.info.Resign(err)
		return 0, err
	}
	r.writes = append(r.writes, batch...)
	g.acknowledge(r.info.Epoch, id)
	if !r.log.CheckpointDue() {
		return len(batch), nil
	}
	snapshot, err := r.log.Snapshot(func(w io.Writer) error {
		_, err := w.Write(r.writes)
		return err
	})
	r.checkpoints.Go(func() {
		if err == nil && r.log.Checkpoint(r.ctx, snapshot) == nil && r.log.Collect(r.ctx) == nil {
			g.c.locked(func() { g.collectedIn = max(g.collectedIn, r.info.Epoch) })
		}
	})
	return len(batch), nil
}

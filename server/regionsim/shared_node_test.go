package regionsim

import (
	"context"
	"errors"
	"fmt"
	"strings"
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
	"github.com/metasrv/metasrv/raftfsm/memory"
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
	// batchInterval applies to the next process. With preloads, that process is a shared.Preloader.
	batchInterval time.Duration
	preloads      bool
}

// sharedProcess is one process of a sharedNode. It implements shared.Engine and shared.Creator.
type sharedProcess struct {
	n      *sharedNode
	host   *memnet.Host
	store  shared.Store
	keeper *client.RegionKeeper
	// nodeLogs is short-lived, so that a schedule has many node logs and sweeps.
	nodeLogs *objectlog.Node
	// node is nil until the process has tested its store.
	node *shared.Node[*openRegion]
	// stop begins an orderly stop. ended is closed at the end of the process.
	stop   context.CancelFunc
	ended  chan struct{}
	killed bool
	// blocked has the latest opening of each region that has failed because of sharedNode.needs.
	blocked map[metasrv.RegionID]*metasrvpb.BlockedReplica
	// preloaded has the regions that are about to move here.
	preloaded map[metasrv.RegionID]*openRegion
}

// addSharedNode starts a datanode of store.
func (c *cluster) addSharedNode(store *storetest.Memory) *sharedNode {
	return c.startSharedNode(&sharedNode{c: c, store: store})
}

// startSharedNode gives a datanode its id, and starts it.
func (c *cluster) startSharedNode(n *sharedNode) *sharedNode {
	c.mu.Lock()
	n.id = uint64(firstSharedNode + len(c.shared.nodes))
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
	p.nodeLogs = objectlog.NewNode(objectlog.NodeConfig{
		Store: p.store, Root: func() string { return fmt.Sprintf("%d/", uint64(memory.ClusterID)) },
		IsPurged: p.isPurged, ReportBatching: func(error) {}, Interval: n.batchInterval, MinSegments: 20, MaxAge: 30 * time.Second, Logger: logger(),
	})
	var engine shared.Engine[*openRegion] = p
	if n.preloads {
		p.preloaded = map[metasrv.RegionID]*openRegion{}
		engine = preloadingProcess{p}
	}
	c.work.Go(func() { p.run(ctx, cfg, engine) })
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
func (p *sharedProcess) run(ctx context.Context, cfg shared.Config, engine shared.Engine[*openRegion]) {
	c := p.n.c
	background, stopBackground := context.WithCancel(context.WithValue(c.ctx, mayDelete{}, true))
	c.work.Go(func() { p.nodeLogs.Run(background) })
	node, err := shared.NewNode(ctx, cfg, engine)
	if err == nil {
		c.locked(func() { p.node = node })
		err = errors.Join(node.Run(ctx), node.Close())
	}
	stopBackground()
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

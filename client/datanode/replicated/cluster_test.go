package replicated

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/server"
)

// tinyLogLimit is the MaxLogBytes of a cluster. A follower that misses some dozen writes needs a
// snapshot.
const tinyLogLimit = 8 << 10

func TestMain(m *testing.M) {
	minLogLimit = tinyLogLimit
	goleak.VerifyTestMain(m)
}

// counters adds 1 to a key with each write, so a lost or repeated write shows.
type counters map[string]int

func (c counters) Apply(key string, value []byte) ([]byte, error) {
	if string(value) == "refuse" {
		return nil, errors.New("as you wish")
	}
	c[key]++
	return c.Query(key, nil)
}

// Query first sleeps if query is a duration.
func (c counters) Query(key string, query []byte) ([]byte, error) {
	time.Sleep(durationOf(query))
	return fmt.Append(nil, c[key]), nil
}

func durationOf(query []byte) time.Duration {
	if len(query) == 0 {
		return 0
	}
	d, _ := time.ParseDuration(string(query))
	return d
}

func (c counters) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(c) }
func (c counters) Restore(r io.Reader) error  { return json.NewDecoder(r).Decode(&c) }

const memberHost, frontendHost = "10.0.0.100", "10.0.0.200"

// cluster is a real member, three datanodes and a frontend, with default settings and real files.
// The time and the network are simulated.
type cluster struct {
	*Client
	t      *testing.T
	net    memnet.Net
	member *server.Server
	// firstConfig is the configuration with which simulateNewCluster has started the member.
	firstConfig server.Config
	// otherMembers has the client addresses of further members.
	otherMembers []string
	// nodesMu guards nodes for goroutines other than the test's.
	nodesMu sync.Mutex
	nodes   []*node
	// run runs the next datanode that starts.
	run func(context.Context, Config) error
}

type node struct {
	zone    string
	id      metasrv.NodeID
	ip, dir string
	host    *memnet.Host
	// stop ends the process like SIGTERM.
	stop func()
	// crashed is true while kill ends the process.
	crashed atomic.Bool
	metrics *prometheus.Registry
	faults  faults
}

// simulate runs a test with the table "t".
func simulate(t *testing.T, regions uint32, test func(t *testing.T, c *cluster)) {
	t.Helper()
	simulateWith(t, inMemory, regions, test)
}

// kind returns the function that runs the datanodes of a cluster.
type kind func(*cluster) func(context.Context, Config) error

func inMemory(*cluster) func(context.Context, Config) error {
	return runnerOf(func(datanode.ReplicaInfo) counters { return counters{} })
}

func onDisk(c *cluster) func(context.Context, Config) error {
	return func(ctx context.Context, cfg Config) error {
		return RunEngine(ctx, cfg, func(dir string) (*fileEngine, error) { return openFileEngine(dir, c.node(cfg.ID)) })
	}
}

// simulateBothKinds is simulate for a StateMachine and for an Engine.
func simulateBothKinds(t *testing.T, regions uint32, test func(t *testing.T, c *cluster)) {
	t.Parallel()
	if !testing.Short() {
		t.Run("memory", func(t *testing.T) { simulateWith(t, inMemoryWithFaults, regions, test) })
	}
	t.Run("disk", func(t *testing.T) { simulateWith(t, onDisk, regions, test) })
}

func simulateWith(t *testing.T, k kind, regions uint32, test func(t *testing.T, c *cluster)) {
	t.Helper()
	simulateNewCluster(t, k, func(t *testing.T, c *cluster) {
		time.Sleep(2 * time.Second) // until the new cluster has settled
		c.must(c.CreateTable(t.Context(), frontend.KeyValueTable("t", regions, 3)))
		test(t, c)
	})
}

// simulateNewCluster runs a test as soon as the processes have started.
func simulateNewCluster(t *testing.T, k kind, test func(t *testing.T, c *cluster)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t}
		c.run = k(c)
		c.firstConfig = c.memberConfig()
		c.member = membertest.Start(t, c.firstConfig)
		c.runWithNodes(make([]string, 3), test)
	})
}

// runWithNodes starts the frontend and a datanode for each of the zones, which may be empty, and
// runs a test.
func (c *cluster) runWithNodes(zones []string, test func(t *testing.T, c *cluster)) {
	for _, zone := range zones {
		c.newNode().zone = zone
	}
	for _, n := range c.nodes {
		c.start(n)
	}
	defer func() {
		for _, n := range c.nodes {
			c.kill(n)
		}
	}()
	own := c.clientConfig(c.net.Host(frontendHost))
	var err error
	c.Client, err = ClientConfig{Metasrv: own, DialOptions: own.DialOptions, StreamWrites: true}.NewClient()
	c.must(err)
	defer c.Close()
	test(c.t, c)
}

func runnerOf[M StateMachine](newMachine func(datanode.ReplicaInfo) M) func(context.Context, Config) error {
	return func(ctx context.Context, cfg Config) error { return Run(ctx, cfg, newMachine) }
}

func (c *cluster) logger() *slog.Logger { return slog.New(slog.NewTextHandler(c.t.Output(), nil)) }

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) clientConfig(host *memnet.Host) client.Config {
	return client.Config{
		Endpoints:   append([]string{memberHost + ":1"}, c.otherMembers...),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(host.Dial), grpc.WithTransportCredentials(insecure.NewCredentials())},
	}
}

func (c *cluster) start(n *node) {
	n.host = c.net.Host(n.ip)
	listener, err := n.host.Listen(n.ip + ":1")
	c.must(err)
	n.metrics = prometheus.NewRegistry()
	began, cfg := time.Now(), Config{Listener: listener, SnapshotBytes: 1, LogBytes: 4 << 10, MaxLogBytes: tinyLogLimit, Metrics: n.metrics}
	cfg.ID, cfg.Dir, cfg.Addr, cfg.Metasrv, cfg.Logger = n.id, n.dir, n.ip+":1", c.clientConfig(n.host), c.logger()
	cfg.DialOptions, cfg.Keeper = cfg.Metasrv.DialOptions, client.NewRegionKeeperWithClock(func() time.Duration { return time.Since(began) })
	if n.zone != "" {
		cfg.Labels = map[string]string{"zone": n.zone}
	}
	cfg.PaceWrites = func() bool { return true } // the default depends on the machine
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	run := c.run
	running.Go(func() {
		if err := run(ctx, cfg); err != nil && !errors.Is(err, net.ErrClosed) {
			c.t.Errorf("node %d: %v", n.id, err)
		}
	})
	n.stop = func() {
		cancel()
		running.Wait()
	}
}

// kill ends the process like SIGKILL, which loses the outcomes that are only in memory.
func (c *cluster) kill(n *node) {
	n.crashed.Store(true)
	defer n.crashed.Store(false)
	path := filepath.Join(n.dir, journalFile)
	journal, missing := os.ReadFile(path)
	c.net.Crash(n.host)
	n.stop()
	if missing == nil {
		c.must(os.WriteFile(path, journal, 0o600))
	}
}

// awaitInSync waits until every region has three reported replicas in sync.
func (c *cluster) awaitInSync() {
	c.t.Helper()
	testwait.Poller{Timeout: 15 * time.Minute, Interval: time.Second}.Until(c.t, "all replicas are in sync", func() bool {
		resp, err := c.Metasrv().Cluster().ListRegions(c.t.Context(), &metasrvpb.ListRegionsRequest{})
		return err == nil && !slices.ContainsFunc(resp.GetRegions(), func(r *metasrvpb.RegionInfo) bool {
			return r.GetProblem() != "" || len(r.GetReplicas()) != 3 ||
				slices.ContainsFunc(r.GetReplicas(), func(p *metasrvpb.Replica) bool { return !p.GetInSync() || p.GetStat() == nil })
		})
	})
}

// underLoad lets clients count on their own keys while do runs. Each request must succeed, with the
// exact count. It returns the time of the slowest write.
func (c *cluster) underLoad(pause time.Duration, do func()) time.Duration {
	var clients sync.WaitGroup
	var done atomic.Bool
	slowest, prefix := make([]time.Duration, 4), time.Now().String()
	for i := range slowest {
		clients.Go(func() {
			for n, last := 1, false; !last; n++ {
				time.Sleep(pause)
				key, began := fmt.Sprint(prefix, i), time.Now()
				last = done.Load()
				wrote, err := c.Write(c.t.Context(), "t", key, nil)
				slowest[i] = max(slowest[i], time.Since(began))
				read, failed := c.Read(c.t.Context(), "t", key, nil)
				if want := fmt.Sprint(n); string(wrote) != want && !errors.Is(err, ErrResultLost) || string(read) != want {
					c.t.Errorf("client %d wrote %q (%v) and read %q (%v), want %s", i, wrote, err, read, failed, want)
					return
				}
			}
		})
	}
	time.Sleep(2 * time.Second)
	do()
	done.Store(true)
	clients.Wait()
	return slices.Max(slowest)
}

// count writes the key "k" several times, waits for heartbeats, and returns the last result.
func (c *cluster) count(writes int, value []byte) (last string) {
	for range writes {
		result, err := c.Write(c.t.Context(), "t", "k", value)
		c.must(err)
		last = string(result)
	}
	time.Sleep(2 * time.Second)
	return last
}

// metric returns a counter of the running process of n, or the count of a histogram with labels.
func (c *cluster) metric(n *node, name string, labels ...string) int {
	return c.metricIn(n.metrics, metricPrefix+name, labels...)
}

func (c *cluster) metricIn(registry *prometheus.Registry, name string, labels ...string) (sum int) {
	families, err := registry.Gather()
	c.must(err)
	for _, family := range families {
		for _, m := range family.GetMetric() {
			var values []string
			for _, label := range m.GetLabel() {
				values = append(values, label.GetValue())
			}
			if family.GetName() == name && slices.Equal(values, labels) {
				sum += int(m.GetCounter().GetValue()+m.GetGauge().GetValue()) + int(m.GetHistogram().GetSampleCount())
			}
		}
	}
	return sum
}

// await waits for the success of a procedure.
func (c *cluster) await(p *metasrvpb.Procedure, err error) {
	c.t.Helper()
	c.must(err)
	ctx, cancel := context.WithTimeout(c.t.Context(), 15*time.Minute)
	defer cancel()
	c.must(c.Metasrv().AwaitProcedure(ctx, p))
}

func (c *cluster) firstRegion(table string) metasrv.RegionID {
	route, err := c.frontend.Routes().Fresh(c.t.Context(), frontend.TableName(table))
	c.must(err)
	return route.Regions[0].ID
}

// wantOnEachNode lets each node lead the only region, and reads the key "k".
func (c *cluster) wantOnEachNode(want string) {
	c.t.Helper()
	time.Sleep(3 * time.Second)
	for _, n := range c.nodes {
		c.moveLeaderTo(n)
		if got, err := c.Read(c.t.Context(), "t", "k", nil); string(got) != want {
			c.t.Errorf("node %d has %q (%v), want %s", n.id, got, err, want)
		}
	}
}

// moveLeaderTo lets n lead the only region.
func (c *cluster) moveLeaderTo(n *node) {
	c.t.Helper()
	c.awaitRepaired()
	if leader, _ := c.rolesOfFirstRegion(); leader == n {
		return
	}
	transfer := &metasrvpb.TransferRegionLeader{RegionId: uint64(c.firstRegion("t")), ToNodeId: uint64(n.id)}
	resp, err := c.Metasrv().Cluster().StartProcedure(c.t.Context(), &metasrvpb.StartProcedureRequest{
		Procedure: &metasrvpb.StartProcedureRequest_TransferRegionLeader{TransferRegionLeader: transfer},
	})
	c.await(resp.GetProcedure(), err)
}

// awaitRepaired is awaitInSync, and then waits for the end of all procedures.
func (c *cluster) awaitRepaired() {
	c.t.Helper()
	c.awaitInSync()
	testwait.Poller{Timeout: time.Minute, Interval: 100 * time.Millisecond}.Until(c.t, "no procedure runs", func() bool {
		resp, err := c.Metasrv().Cluster().ListProcedures(c.t.Context(), &metasrvpb.ListProceduresRequest{})
		return err == nil && !slices.ContainsFunc(resp.GetProcedures(), func(p *metasrvpb.Procedure) bool {
			return p.GetState() == metasrvpb.ProcedureState_PROCEDURE_STATE_RUNNING
		})
	})
}

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/internal/devtools/zones"
	"github.com/metasrv/metasrv/internal/loadgen"
	"github.com/metasrv/metasrv/internal/localcluster"
	"github.com/metasrv/metasrv/internal/proc"
)

// clusterSize is the number of processes in a cluster.
const clusterSize = 3

// storeDriver abstracts how a benchmarked store (metasrv or etcd) is started and called.
type storeDriver interface {
	name() string
	// memberCommand returns the command that runs a member.
	memberCommand(c *cluster, member *localcluster.Member) *exec.Cmd
	// leads reports whether a member is the leader, and is ready.
	leads(ctx context.Context, member *localcluster.Member) bool
	// runWorkload runs the workload l against the cluster, in a separate load generator process.
	runWorkload(ctx context.Context, c *cluster, l workload) (*loadgen.Report, error)
	// connect returns a client on the store's own library. options may be empty.
	connect(endpoints []string, options ...grpc.DialOption) (*storeClient, error)
}

// storeClient makes requests of a store. A request that the store lacks is nil.
type storeClient struct {
	io.Closer
	// get is a linearizable read. route gets the route of the kit's table, and write writes a row.
	put, get, route, write requestFunc
}

type requestFunc func(ctx context.Context, key string) error

// smallValue is the value that a storeClient writes.
var smallValue = incompressible(0, 100)

// workload holds the parameters of one benchmark workload.
type workload struct {
	op         string
	clients    int
	keys       uint64
	valueSize  int
	warmup     time.Duration
	duration   time.Duration
	count      uint64
	sequential bool
	rate       float64
	// extraArgs are additional arguments for metactl bench.
	extraArgs []string
	// triggers maps texts to functions. Each runs concurrently with the load, as soon as the load
	// generator has printed its text.
	triggers map[string]func()
	// reportOnCancel makes a cancelled metasrv workload return its results so far.
	reportOnCancel bool
}

// cluster is a running metasrv or etcd cluster of local processes.
type cluster struct {
	storeDriver
	dir string
	// cores is the CPU limit of each member. 0 means no limit.
	cores   float64
	members []*localcluster.Member
	// topology has the hosts of the members. It is nil if they run on loopback.
	topology *zones.Topology
	// client and peers have the client address and the Peer of each initial member.
	client, peers []string
}

// newCluster starts a cluster in a new folder in dir, and waits until the cluster is ready.
func newCluster(ctx context.Context, k storeDriver, dir string, cores float64) (*cluster, error) {
	return startCluster(ctx, &cluster{storeDriver: k, cores: cores}, dir)
}

func startCluster(ctx context.Context, c *cluster, dir string) (*cluster, error) {
	var err error
	if c.dir, err = os.MkdirTemp(dir, c.name()+"-"); err != nil {
		return nil, err
	}
	for range clusterSize {
		m, err := c.newMember()
		if err != nil {
			return nil, err
		}
		c.client, c.peers = append(c.client, m.GRPC), append(c.peers, m.Peer())
	}
	if err := c.startAll(); err != nil {
		c.close()
		return nil, err
	}
	if _, err := c.awaitLeader(ctx); err != nil {
		err = fmt.Errorf("%w; the last lines of its first member:\n%s", err, c.members[0].Tail())
		c.close()
		return nil, err
	}
	return c, nil
}

// newMember chooses the id, the addresses and the folder of a further member.
func (c *cluster) newMember() (*localcluster.Member, error) {
	if c.topology != nil {
		m := zones.MemberOn(c.topology.Members[len(c.members)])
		m.Dir = filepath.Join(c.dir, m.ID)
		m.DialOptions = dialFrom(c.topology.Operator)
		c.members = append(c.members, &m)
		return &m, nil
	}
	m, err := localcluster.NewMember(c.dir, fmt.Sprint("m", len(c.members)+1))
	if err != nil {
		return nil, err
	}
	m.HTTP, m.Joins = "127.0.0.1:0", len(c.members) >= clusterSize
	c.members = append(c.members, &m)
	return &m, nil
}

func (c *cluster) startMember(m *localcluster.Member) error {
	cmd := c.memberCommand(c, m)
	var cfg proc.Config
	if c.topology != nil {
		cfg.Start = func() error { return c.topology.Members[slices.Index(c.members, m)].Start(cmd) }
	}
	if err := m.Start(cmd, cfg); err != nil {
		return err
	}
	if c.cores > 0 {
		return m.LimitCPU(c.cores)
	}
	return nil
}

func (c *cluster) killLeader(ctx context.Context) error {
	leader, err := c.awaitLeader(ctx)
	if err == nil {
		c.members[leader].Kill()
	}
	return err
}

func (c *cluster) startAll() (err error) {
	for _, m := range c.members {
		err = errors.Join(err, c.startMember(m))
	}
	return err
}

func (c *cluster) killAll() {
	for _, m := range c.members {
		if m.Process != nil {
			m.Kill()
		}
	}
}

// close kills the members, and removes their data.
func (c *cluster) close() {
	c.killAll()
	_ = os.RemoveAll(c.dir)
}

// leaderWaitTimeout is the longest wait for a leader.
const leaderWaitTimeout = 60 * time.Second

func (c *cluster) awaitLeader(ctx context.Context) (int, error) {
	i, err := localcluster.AwaitLeader(ctx, c.members, leaderWaitTimeout, c.leads)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", c.name(), err)
	}
	return i, nil
}

// retry calls f until it succeeds, one of the processes has exited, or leaderWaitTimeout is over.
func retry(ctx context.Context, processes []*proc.Process, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, leaderWaitTimeout)
	defer cancel()
	for {
		err := f(ctx)
		if err == nil || !loadgen.Sleep(ctx, 100*time.Millisecond) {
			return err
		}
		for _, p := range processes {
			if exit := p.CheckRunning(); exit != nil {
				return errors.Join(err, exit)
			}
		}
	}
}

// pids returns the process ids of the members.
func (c *cluster) pids() []int {
	var pids []int
	for _, p := range c.members {
		pids = append(pids, p.PID())
	}
	return pids
}
